package bootstrap

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/access"
	"github.com/xebec-io/xebec/internal/clusterapi"
	"github.com/xebec-io/xebec/internal/hostport"
	"github.com/xebec-io/xebec/internal/pki"
)

// contextName is the current context in the admin.conf of a real master.
const contextName = "xebec"

// writeAdminConfig writes the admin.conf of a real master. Its further contexts lead to the other
// masters, for when this one is down.
func (s *setup) writeAdminConfig() error {
	dir := s.host.CertDir(host.Master)
	ca, err := os.ReadFile(filepath.Join(dir, certs.ClusterCA+".crt"))
	if err != nil {
		return err
	}
	admin, err := pki.Read(dir, certs.Admin)
	if err != nil {
		return err
	}
	// Loopback, because no HTTP proxy is asked for it.
	k := newKubeconfig(contextName, "https://127.0.0.1:"+strconv.Itoa(hostport.API), ca, admin)
	if s.record.Node {
		addContext(k, "balancer", host.BalancerAddress)
	}
	for _, m := range s.record.Masters {
		addContext(k, hostOf(m), m)
	}
	return access.WriteAdminConfig(s.Dir, k)
}

// addContext adds a copy of the current context that leads to another address.
func addContext(k *api.Config, suffix, address string) {
	name, entry := k.CurrentContext+"-"+suffix, k.Contexts[k.CurrentContext].DeepCopy()
	cluster := k.Clusters[entry.Cluster].DeepCopy()
	cluster.Server, entry.Cluster = "https://"+address, name
	k.Clusters[name], k.Contexts[name] = cluster, entry
}

// WorkstationKubeconfig turns a kubeconfig of a cluster into one for use on any machine, with a
// context for each master. The current context leads to server (a host or host:port) or, if that is
// empty, to the API's floating address or else to a master that is ready.
func WorkstationKubeconfig(ctx context.Context, from *api.Config, server string) (*api.Config, error) {
	cluster, err := access.Connect(ctx, from)
	if err != nil {
		return nil, err
	}
	masters, err := clusterapi.Masters(ctx, cluster.Client)
	if err != nil {
		return nil, err
	}
	k := from.DeepCopy()
	if err := api.MinifyConfig(k); err != nil {
		return nil, err
	}
	server = strings.TrimSuffix(strings.TrimPrefix(server, "https://"), "/")
	if server != "" {
		server = phase.WithAPIPort(server)
	}
	server = cmp.Or(server, floatingAPI(masters))
	for _, m := range masters {
		if m.Name != "" {
			addContext(k, m.Name, m.Address)
		}
		if server == "" && m.Report != nil && m.Report.NotReady == "" {
			server = m.Address
		}
	}
	if server == "" {
		return nil, fmt.Errorf("none of the %d masters is ready: see `xebec status`, or choose an address with --server", len(masters))
	}
	k.Clusters[k.Contexts[k.CurrentContext].Cluster].Server = "https://" + server
	return k, nil
}
