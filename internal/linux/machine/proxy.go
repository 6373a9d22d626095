package machine

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/wait"
)

// proxyVariables are read in upper case first and then in lower case, as Go programs do. port is
// where the gateway relays a proxy that listens on the host's loopback interface.
var proxyVariables = []struct {
	name string
	port uint16
}{{"HTTP_PROXY", 6454}, {"HTTPS_PROXY", 6455}}

const noProxy = "NO_PROXY"

func (g Gateway) getenv(name string) string {
	for _, prefix := range []string{name + "=", strings.ToLower(name) + "="} {
		for _, entry := range g.Environ {
			if value, ok := strings.CutPrefix(entry, prefix); ok && value != "" {
				return value
			}
		}
	}
	return ""
}

// loopbackProxy is a proxy on the host's loopback interface, which the gateway relays.
type loopbackProxy struct {
	variable string
	port     uint16 // the relay's port
	target   string // host:port
	relayed  string // the variable's value for machines
}

func (g Gateway) loopbackProxies() []loopbackProxy {
	var list []loopbackProxy
	for _, v := range proxyVariables {
		value := g.getenv(v.name)
		if !strings.Contains(value, "://") {
			value = "http://" + value
		}
		u, err := url.Parse(value)
		if err != nil {
			continue // Pass it on unchanged, for the program that uses it to reject.
		}
		if a, _ := netip.ParseAddr(u.Hostname()); !a.IsLoopback() && !a.IsUnspecified() && u.Hostname() != "localhost" {
			continue
		}
		port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme], "1080")
		target := net.JoinHostPort(u.Hostname(), port)
		u.Host = g.listenAddress(v.port)
		list = append(list, loopbackProxy{v.name, v.port, target, u.String()})
	}
	return list
}

// machineEnviron is the host's environment, with proxy variables that work behind the bridge.
func (g Gateway) machineEnviron() []string {
	values := map[string]string{noProxy: ""}
	for _, v := range proxyVariables {
		values[v.name] = g.getenv(v.name)
	}
	environ := slices.DeleteFunc(append([]string{}, g.Environ...), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		_, replaced := values[strings.ToUpper(name)]
		return replaced
	})
	if !g.Egress || values["HTTP_PROXY"]+values["HTTPS_PROXY"] == "" {
		return environ
	}
	for _, p := range g.loopbackProxies() {
		values[p.variable] = p.relayed
	}
	direct := slices.Concat([]string{g.getenv(noProxy)}, dualstack.Ranges{g.Bridge.Address.Masked(), g.Bridge.IPv6.Masked()}.Strings(), g.NoProxy)
	for _, p := range g.Bridge.Contained {
		direct = append(direct, p.String())
	}
	values[noProxy] = strings.TrimPrefix(strings.Join(direct, ","), ",")
	for name, value := range values {
		if value != "" {
			environ = append(environ, name+"="+value, strings.ToLower(name)+"="+value)
		}
	}
	return environ
}

// relayProxies opens the relays' sockets and serves them in the group until ctx ends.
func (g Gateway) relayProxies(ctx context.Context, group *errgroup.Group, log *slog.Logger) error {
	for _, p := range g.loopbackProxies() {
		l, err := net.Listen("tcp4", g.listenAddress(p.port))
		if err != nil {
			return fmt.Errorf("relay for %s: %w", p.variable, err)
		}
		l = netutil.LimitListener(l, maxRelayed)
		context.AfterFunc(ctx, func() { l.Close() })
		group.Go(func() error {
			for ctx.Err() == nil {
				client, err := l.Accept()
				if err != nil { // The listener is closed, or file descriptors ran out.
					wait.For(ctx, time.Second)
					continue
				}
				group.Go(func() error {
					if err := g.relay(ctx, client, p.target); err != nil {
						log.Warn("proxy relay failed", "variable", p.variable, "err", err)
					}
					return nil
				})
			}
			return nil
		})
	}
	return nil
}

// relay copies bytes between a client and the target until one of them closes its connection.
func (g Gateway) relay(ctx context.Context, client net.Conn, target string) error {
	defer client.Close()
	if !g.isMachine(client.RemoteAddr()) {
		return nil
	}
	server, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, "tcp", target)
	if err != nil {
		return err
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { server.Close() })()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		_, _ = io.Copy(server, client) // Both peers notice a broken connection themselves.
		_ = server.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(client, server)
	client.Close()
	<-sent
	return nil
}
