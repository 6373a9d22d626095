package master

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/addons/ingress"
	"github.com/xebec-io/xebec/addons/logs"
	"github.com/xebec-io/xebec/addons/manifests"
	"github.com/xebec-io/xebec/addons/volumes"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/webhook"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// addonPart returns the component that does an add-on's privileged work. Every master runs it, so
// work that must be done once needs an election.
func (m *master) addonPart(name string, of onmasters.Workload, work func(context.Context) error) component.Component {
	run := func(ctx context.Context) error { return of.Run(ctx, m.api.as("system:apiserver", authn.Masters), work) }
	return component.Component{Name: name, Advisory: true, Run: m.api.withdrawal.whileInService(run, 0), StopTimeout: leaseReleaseTimeout}
}

func (m *master) runIngress(ctx context.Context) error {
	return m.ingress.Run(ctx, ingress.ControllerConfig{
		API: m.api.as("system:xebec-ingress", authn.Masters, identity.InProcess), Namespace: metav1.NamespaceSystem, Identity: m.Name,
		Raft: m.raft(), DialACME: m.dialAsPod, Logger: m.Logger,
	})
}

var volumesWorkload = onmasters.Workload{Resource: "daemonsets", Namespace: metav1.NamespaceSystem, Name: "xebec-volumes"}

func (m *master) runVolumes(ctx context.Context) error {
	return volumes.RunController(ctx, volumes.ControllerConfig{
		API: m.api.as(volumeid.ControllerUser, authn.Masters, identity.InProcess), Target: m.volumeTarget(), Name: m.Name, Candidates: m, Alone: m.aloneIfKnown(), Logger: m.Logger,
	})
}

func (m *master) volumeTarget() *backup.BoundedTarget {
	if m.Backup == nil {
		return nil
	}
	return backup.Bound(m.Backup.Target)
}

func (m *master) volumeCatalog() http.Handler {
	target := m.volumeTarget()
	return serveJSON(func(r *http.Request) (any, error) {
		k, err := m.api.own()
		if err != nil {
			return nil, err
		}
		return volumes.Catalog(r.Context(), k, target)
	})
}

// ManifestCommand is the hidden command of this program that applies manifests and charts.
const ManifestCommand = "manifest-step"

func (m *master) runManifests(ctx context.Context) error {
	dir := m.ManifestsDir
	if dir == "" && m.host != nil {
		dir = "/etc/xebec/manifests.d"
	}
	return manifests.Run(ctx, manifests.Config{
		API: m.api.as(identity.Manifests, authn.Masters, identity.InProcess), Name: m.Name, Candidates: m, Alone: m.aloneIfKnown(), Dir: dir, Logger: m.Logger,
		// This stays the running build, also when an upgrade has replaced the file.
		Command: []string{"/proc/self/exe", ManifestCommand},
	})
}

// dialAsPod also reaches NAME.NAMESPACE.svc, which the host's resolver does not know.
func (m *master) dialAsPod(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	labels := strings.Split(strings.TrimSuffix(strings.TrimSuffix(host, "."), "."+m.certificateSpec().Domain()), ".")
	if number, err := strconv.ParseUint(port, 10, 16); err == nil && len(labels) == 3 && labels[2] == "svc" {
		if address, err = m.api.ResolveService(ctx, webhook.Service{Namespace: labels[1], Name: labels[0], Port: int32(number)}); err != nil {
			return nil, err
		}
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

// Each of these workloads has a Service of its name, behind an APIService.
var (
	logsWorkload  = onmasters.Workload{Resource: "daemonsets", Namespace: metav1.NamespaceSystem, Name: "xebec-logs"}
	relayWorkload = onmasters.Workload{Resource: "deployments", Namespace: federationapi.Namespace, Name: "xebec-relay"}
)

func (m *master) runLogSearch(ctx context.Context) error {
	return m.serveLocally(logsWorkload, func(listener net.Listener) error {
		return logs.RunSearch(ctx, logs.SearchConfig{API: m.api.as("system:xebec-logs", authn.Masters, identity.InProcess), Namespace: logsWorkload.Namespace, Listener: listener, Logger: m.Logger})
	})
}

// serveLocally gives serve this master's connections to a workload's Service.
func (m *master) serveLocally(w onmasters.Workload, serve func(net.Listener) error) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	m.services.Store(w.Name, listener.Addr().String())
	defer m.services.Delete(w.Name)
	m.api.LocalServicesChanged()
	return serve(listener)
}

// localService returns the address of serveLocally, or "" if the Service is left to pods. It waits for a
// server that is about to start, since an API that fails makes the discovery of all APIs fail.
func (m *master) localService(ctx context.Context, service webhook.Service) (address string, err error) {
	for _, w := range []onmasters.Workload{logsWorkload, relayWorkload} {
		if service.Namespace != w.Namespace || service.Name != w.Name {
			continue
		}
		err = wait.Until(ctx, 3*time.Second, func(ctx context.Context) error {
			if running, ok := m.services.Load(w.Name); ok {
				address = running.(string)
			} else if w.IsOn(ctx, m.api.as("system:apiserver", authn.Masters)) {
				return fmt.Errorf("this master's part of %s is not running: see `xebec status`", w.Name)
			}
			return nil
		})
	}
	return address, err
}
