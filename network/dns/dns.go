// Package dns answers the names of Services and pods. It is CoreDNS with its kubernetes plugin, which follows the API and
// answers by the rules of https://github.com/kubernetes/dns/blob/master/docs/specification.md; this package only chooses the configuration.
package dns

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/coredns/caddy"

	// CoreDNS finds its plugins by what they register when they are imported. Their order is CoreDNS' own.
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

// Config is what the server needs beside the API, which it finds as every pod does.
type Config struct {
	Domain string // of the cluster: "cluster.local"
	Port   uint16
	// Upstreams answer all other names; without any, those do not exist.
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

// Run answers until ctx ends.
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
