package admin

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"

	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
)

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
	if server != "" {
		host, port, _ := net.SplitHostPort(phase.WithAPIPort(server)) // Both are empty after an error.
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || strings.ContainsAny(host, "/ ") {
			return nil, fmt.Errorf("--server %q: use HOST or HOST:PORT", server)
		}
		server = net.JoinHostPort(host, port)
	}
	server = cmp.Or(server, floatingAPI(masters))
	for _, m := range masters {
		if m.Name != "" {
			access.AddContext(k, m.Name, m.Address)
		}
		if server == "" && m.Report != nil && m.Report.NotReady == "" {
			server = m.Address
		}
	}
	if server == "" {
		return nil, fmt.Errorf("none of the %d masters is ready: see `xebec status`, or choose an address with --server", len(masters))
	}
	access.SetServer(k.Clusters[k.Contexts[k.CurrentContext].Cluster], server)
	return k, nil
}
