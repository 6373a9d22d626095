package transport

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/linux/deadconn"
	"github.com/xebec-io/xebec/internal/linux/socket"
)

// endpoint is a parsed address.
type endpoint struct {
	scheme string // empty for host:port
	target string // host:port, or the path of a Unix socket
}

func parseAddress(address string) endpoint {
	u, err := url.Parse(address)
	if err != nil || !slices.Contains([]string{"http", "https", "unix", "unixs"}, u.Scheme) || u.Opaque != "" {
		return endpoint{target: address}
	}
	return endpoint{scheme: u.Scheme, target: u.Host + u.Path}
}

// withScheme turns host:port into a URL. Older versions advertise such addresses, and reach only
// members whose scheme is the same as their own.
func (t *Transport) withScheme(address string) string {
	if parseAddress(address).scheme != "" {
		return address
	}
	u := url.URL{Scheme: "https", Host: address}
	isHTTP := func(own string) bool { return parseAddress(own).scheme == "http" }
	if t.cfg.ClientTLS == nil || slices.ContainsFunc(t.cfg.Addresses, isHTTP) {
		u.Scheme = "http"
	}
	return u.String()
}

// Dial connects to a peer URL. If its scheme is https or unixs, the connection uses TLS with
// config, which may be nil, and the first read or write performs the handshake.
func Dial(ctx context.Context, peerURL string, config *tls.Config) (net.Conn, error) {
	e := parseAddress(peerURL)
	network := "tcp"
	if strings.HasPrefix(e.scheme, "unix") {
		network = "unix"
	}
	conn, err := deadconn.Dialer{Timeout: dialTimeout}.DialContext(ctx, network, e.target)
	if conn = socket.Wrap(conn); err != nil || e.scheme != "https" && e.scheme != "unixs" {
		return conn, err
	}
	config = cmp.Or(config.Clone(), new(tls.Config))
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(e.target)
	}
	return tls.Client(conn, config), nil
}
