package master

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"

	"github.com/xebec-io/xebec/addons/ingress"
	"github.com/xebec-io/xebec/addons/logs"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/webhook"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/onmasters"
	"github.com/xebec-io/xebec/internal/wait"
)

// addonPart returns the component that does an add-on's privileged work. Every master runs it, so
// work that must be done once needs an election.
func (m *master) addonPart(name string, of onmasters.Workload, work func(context.Context) error) component.Component {
	run := func(ctx context.Context) error {
		client, err := dynamic.NewForConfig(m.api.as("system:apiserver", authn.Masters))
		if err != nil {
			return err
		}
		return of.Run(ctx, client, work)
	}
	return component.Component{Name: name, Advisory: true, Run: m.api.withdrawal.whileInService(run, 0), StopTimeout: leaseReleaseTimeout}
}

func (m *master) runIngress(ctx context.Context) error {
	return m.ingress.Run(ctx, ingress.ControllerConfig{
		API: m.api.as("system:xebec-ingress", authn.Masters), Namespace: metav1.NamespaceSystem, Identity: m.Name, DialACME: m.dialAsPod, Logger: m.Logger,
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

var logsWorkload = onmasters.Workload{Resource: "daemonsets", Namespace: metav1.NamespaceSystem, Name: "xebec-logs"}

func (m *master) runLogSearch(ctx context.Context) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	m.logSearch.Store(new(listener.Addr().String()))
	defer m.logSearch.Store(nil)
	return logs.RunSearch(ctx, logs.SearchConfig{API: m.api.as("system:xebec-logs", authn.Masters), Namespace: logsWorkload.Namespace, Listener: listener, Logger: m.Logger})
}

// localService sends log searches to this process. It waits for a server that is about to start, since
// an API that fails makes the discovery of all APIs fail.
func (m *master) localService(ctx context.Context, service webhook.Service) (address string, err error) {
	if service.Namespace != logsWorkload.Namespace || service.Name != logsWorkload.Name {
		return "", nil
	}
	k, err := m.api.own()
	if err != nil {
		return "", err
	}
	err = wait.Until(ctx, 3*time.Second, func(ctx context.Context) error {
		if running := m.logSearch.Load(); running != nil {
			address = *running
		} else if d, err := k.AppsV1().DaemonSets(service.Namespace).Get(ctx, service.Name, metav1.GetOptions{ResourceVersion: "0"}); err == nil &&
			slices.ContainsFunc(d.Spec.Template.Spec.Containers, onmasters.InContainer) {
			return errors.New("this master's log search is not running: see `xebec status`")
		}
		return nil
	})
	return address, err
}
