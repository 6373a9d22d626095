// Package dns is the cluster DNS server for Services and pods. It only configures and runs CoreDNS,
// whose kubernetes plugin watches the API and implements
// https://github.com/kubernetes/dns/blob/master/docs/specification.md.
package dns

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/coredns/caddy"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	// CoreDNS plugins register themselves on import. CoreDNS determines their order.
	_ "github.com/coredns/coredns/core/dnsserver"
	_ "github.com/coredns/coredns/plugin/cache"
	_ "github.com/coredns/coredns/plugin/errors"
	_ "github.com/coredns/coredns/plugin/forward"
	_ "github.com/coredns/coredns/plugin/health"
	_ "github.com/coredns/coredns/plugin/kubernetes"
	_ "github.com/coredns/coredns/plugin/loadbalance"
	_ "github.com/coredns/coredns/plugin/metrics"
	_ "github.com/coredns/coredns/plugin/ready"

	"github.com/xebec-io/xebec/internal/linux/resolvconf"
)

// Config configures the server. API access uses the pod's in-cluster configuration.
type Config struct {
	Domain string // the cluster domain, such as "cluster.local"
	Port   uint16
	// Upstreams resolve names outside the cluster domain. If it is empty, those do not resolve.
	Upstreams []netip.Addr
}

// Corefile is CoreDNS' configuration for c.
func (c Config) Corefile() string { return c.corefile(false) }

func (c Config) corefile(clusterSet bool) string {
	zones, multicluster, uncached := c.Domain, "", ""
	if clusterSet {
		zones += " " + clusterSetDomain
		multicluster = "\n        multicluster " + clusterSetDomain
		// The answers come from memory anyway, and a cache would delay exports and failovers.
		uncached = fmt.Sprintf(" {\n        disable success %s\n        disable denial %[1]s\n    }", clusterSetDomain)
	}
	forward := ""
	if len(c.Upstreams) > 0 {
		forward = "\n    forward ."
		for _, u := range c.Upstreams {
			forward += " " + u.String()
		}
	}
	return fmt.Sprintf(`.:%d {
    errors
    health :8080 {
        lameduck 5s
    }
    ready :8181
    kubernetes %s in-addr.arpa ip6.arpa {
        pods insecure
        fallthrough in-addr.arpa ip6.arpa
        ttl 30%s
    }
    prometheus :9153%s
    cache 30%s
    loadbalance
}
`, c.Port, zones, multicluster, forward, uncached)
}

// Run serves DNS until ctx is done. It also serves clusterset.local for as long as the cluster has
// the Multi-Cluster Services API.
func Run(ctx context.Context, c Config) error {
	config, err := rest.InClusterConfig()
	if err != nil {
		return fmt.Errorf("start DNS: %w", err)
	}
	client, err := metadata.NewForConfig(config)
	if err != nil {
		return fmt.Errorf("start DNS: %w", err)
	}
	input := func(clusterSet bool) caddy.Input {
		return caddy.CaddyfileInput{Contents: []byte(c.corefile(clusterSet)), Filepath: "Corefile", ServerTypeName: "dns"}
	}
	caddy.Quiet = true
	on := importsReadable(ctx, client) == nil
	server, err := caddy.Start(input(on))
	if err != nil {
		return fmt.Errorf("start DNS: %w", err)
	}
	followImports(ctx, client, on, func(on bool) error {
		// The new server takes the sockets over once its caches are filled. After an error the old one goes on.
		next, err := server.Restart(input(on))
		if err == nil {
			server = next
		}
		return err
	})
	return errors.Join(append(server.ShutdownCallbacks(), server.Stop())...)
}

// SystemUpstreams returns the name servers of a resolv.conf file that are not this host itself.
func SystemUpstreams(path string) ([]netip.Addr, error) { return resolvconf.Servers(path) }
