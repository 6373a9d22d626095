package upgrade

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/wait"
)

// OverAPI is Run for the cluster of an administrator's kubeconfig. Any master forwards the requests.
func OverAPI(ctx context.Context, kubeconfig *api.Config, c Config) error {
	live, err := access.Connect(ctx, kubeconfig)
	if err != nil {
		return err
	}
	cluster, err := agent.SurveyCluster(ctx, live.Client)
	if err != nil {
		return err
	}
	configs, err := access.Configs(kubeconfig)
	if err != nil {
		return err
	}
	way := &apiServers{}
	if way.client, err = rest.HTTPClientFor(live.REST); err != nil {
		return err
	}
	for i, config := range configs {
		server, _, err := rest.DefaultServerUrlFor(config)
		if err != nil {
			return err
		}
		if way.servers = append(way.servers, server); config.Host == live.REST.Host {
			way.preferred.Store(int32(i))
		}
	}
	var hosts []Host
	for _, m := range slices.Concat(cluster.Masters, cluster.Nodes) {
		if m.Name == "" || slices.ContainsFunc(hosts, func(h Host) bool { return h.Name == m.Name }) {
			continue
		}
		hosts = append(hosts, Host{Name: m.Name, ThroughService: true, Call: func(ctx context.Context, r agent.Request) (agent.Response, error) {
			return way.post(ctx, m.Name, r)
		}})
	}
	return Run(ctx, hosts, c)
}

// apiServers are the masters of a kubeconfig.
type apiServers struct {
	client    *http.Client
	servers   []*url.URL
	preferred atomic.Int32 // the last one that worked
}

// post tries the servers in turn, because the upgrade restarts each of them. Requests for the lock
// do not wait for a silent one, and so also lead the other requests away from it.
func (a *apiServers) post(ctx context.Context, host string, r agent.Request) (agent.Response, error) {
	headStart := callTimeout
	if r.Action == agent.Lock || r.Action == agent.Unlock {
		headStart = lockHeadStart
	}
	first := a.preferred.Load()
	return wait.First(ctx, headStart, slices.Concat(a.servers[first:], a.servers[:first]), func(ctx context.Context, server *url.URL) (agent.Response, error) {
		response, err := agent.Post(ctx, a.client, server, host, r)
		if err == nil {
			a.preferred.Store(int32(slices.Index(a.servers, server)))
		}
		return response, err
	})
}
