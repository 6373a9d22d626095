package dataplane

import (
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// A route whose backend is the proxy itself is stopped by counting passes, as in RFC 8586.
const (
	loopHeader, loopToken = "Cdn-Loop", "xebec"
	maxHops               = 10
)

func hops(h http.Header) (n int) {
	for _, value := range h[loopHeader] {
		n += strings.Count(value, loopToken)
	}
	return n
}

func (s *Server) trusts(address netip.Addr) bool {
	return slices.ContainsFunc(s.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(address) })
}

// identify finds the client: the last address in X-Forwarded-For that a trusted proxy has added.
func (x *exchange) identify() {
	if x.from = x.client.address; !x.server.trusts(x.from) {
		return
	}
	h := x.request.Header
	x.offloaded = h.Get("X-Forwarded-Proto") == "https"
	for _, item := range slices.Backward(strings.Split(strings.Join(h["X-Forwarded-For"], ","), ",")) {
		address, err := netip.ParseAddr(strings.TrimSpace(item))
		if err != nil || !x.server.trusts(x.from) {
			break
		}
		x.from = address.Unmap().WithZone("")
	}
	x.remote = x.from.String()
}

func (x *exchange) publicPort() int32 {
	if x.offloaded && x.client.protocol == table.HTTP {
		return defaultPorts["https"]
	}
	return x.port.Number
}

var forwardedHeaders = [...]string{"X-Forwarded-For", "X-Real-Ip", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Forwarded-Port"}

// setForwarded replaces the headers that backends take to be a proxy's word. Some read an underscore
// as a hyphen, and CGI turns Proxy into the variable HTTP_PROXY.
func (x *exchange) setForwarded(h http.Header) {
	delete(h, "Proxy")
	for name := range h {
		if name[0] != 'X' {
			continue
		}
		canonical := http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))
		if strings.HasPrefix(canonical, "X-Forwarded-") || canonical == "X-Real-Ip" || canonical == "X-Original-Url" || canonical == "X-Rewrite-Url" {
			delete(h, name)
		}
	}
	values := []string{x.remote, x.remote, x.request.Host, x.scheme(), strconv.Itoa(int(x.publicPort()))}
	for i, name := range forwardedHeaders {
		h[name] = values[i : i+1 : i+1]
	}
}
