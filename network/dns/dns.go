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

	"github.com/xebec-io/xebec/internal/resolvconf"
)

// Config configures the server. API access uses the pod's in-cluster configuration.
type Config struct {
	Domain string // the cluster domain, such as "cluster.local"
	Port   uint16
	// Upstreams resolve names outside the cluster domain. If it is empty, those do not resolve.
	Upstreams []netip.Addr
}

// Corefile is CoreDNS' configuration for c.
func (c Config) Corefile() string {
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
        ttl 30
    }
    prometheus :9153%s
    cache 30
    loadbalance
}
`, c.Port, c.Domain, forward)
}

// Run serves DNS until ctx is done.
func Run(ctx context.Context, c Config) error {
	caddy.Quiet = true
	server, err := caddy.Start(caddy.CaddyfileInput{Contents: []byte(c.Corefile()), Filepath: "Corefile", ServerTypeName: "dns"})
	if err != nil {
		return fmt.Errorf("start DNS: %w", err)
	}
	<-ctx.Done()
	return errors.Join(append(server.ShutdownCallbacks(), server.Stop())...)
}

// SystemUpstreams returns the name servers of a resolv.conf file that are not this host itself.
func SystemUpstreams(path string) ([]netip.Addr, error) { return resolvconf.Servers(path) }
