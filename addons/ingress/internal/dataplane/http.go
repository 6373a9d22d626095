package dataplane

import (
	"cmp"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

var (
	errAmbiguousPath = errors.New("the path is ambiguous")
	errMisdirected   = errors.New("the connection was made for another host")
)

// exchange is one request and its response. It is the ResponseWriter that the proxy sees.
type exchange struct {
	response
	accessEntry // its host and path are normalized

	server    *Server
	client    *client
	port      *table.Port
	request   *http.Request
	body      *requestBody // nil if there is none
	route     table.Route
	filters   [2]*table.Filters // of the rule and of the backend; either may be nil
	from      netip.Addr        // the client, which may be behind trusted proxies
	offloaded bool              // such a proxy has terminated TLS
	forwarding
}

func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	c := r.Context().Value(clientKey{}).(*client)
	x := &exchange{
		response: response{ResponseWriter: w, http2: r.ProtoMajor == 2}, server: s, client: c, port: c.port(), request: r,
		accessEntry: accessEntry{
			start: time.Now(), remote: c.ip, protocol: r.Proto, method: r.Method, host: hostOf(r.Host), path: pathOf(r.URL),
		},
	}
	x.identify()
	// After a chunked body the framing check has stopped; see framingConn.
	x.closing = s.draining.Load() || len(r.TransferEncoding) > 0 || x.port == nil
	if r.ContentLength != 0 {
		x.body = newRequestBody(x)
	}
	defer x.finish() // the proxy panics if a response breaks off
	if x.findRoute() && x.admit() && x.chooseBackend() {
		x.forward()
	}
}

func (x *exchange) finish() {
	x.response.end()
	x.code, x.bytes = x.status, x.written
	x.server.metrics.countRequest(x.origin, x.code, time.Since(x.start))
	x.server.access.write(&x.accessEntry)
}

// pathOf returns the normalized path. EscapedPath alone would decode %2F in a path that also has a
// character such as | unescaped.
func pathOf(u *url.URL) string {
	if u.RawPath != "" {
		return table.Normalize(u.RawPath)
	}
	return table.Normalize(u.EscapedPath())
}

// hostOf returns the host of an authority in lower case, without a port and a trailing dot.
func hostOf(authority string) string {
	if i := strings.LastIndexByte(authority, ':'); i > strings.LastIndexByte(authority, ']') {
		authority = authority[:i]
	}
	return strings.ToLower(strings.TrimSuffix(authority, "."))
}

func (x *exchange) scheme() string {
	if x.client.protocol == table.TLS || x.offloaded {
		return "https"
	}
	return "http"
}

// refuse answers with a status, and returns false for its caller to pass on.
func (x *exchange) refuse(status int, cause error) bool {
	x.err = cause
	x.changeResponse(x.Header())
	http.Error(&x.response, strconv.Itoa(status)+" "+http.StatusText(status), status)
	return false
}

// findRoute, like the steps after it, returns false if it has answered the request.
func (x *exchange) findRoute() bool {
	r := x.request
	loose, ok := table.Loose(x.path)
	switch {
	case x.port == nil:
		return x.refuse(http.StatusMisdirectedRequest, errMisdirected)
	case r.Method == http.MethodConnect || r.Method == "PRI":
		return x.refuse(http.StatusMethodNotAllowed, nil)
	case !ok || r.URL.Opaque != "" || len(x.host) > 253 || strings.HasPrefix(x.host, "."):
		return x.refuse(http.StatusBadRequest, errAmbiguousPath)
	case hops(r.Header) >= maxHops:
		return x.refuse(http.StatusLoopDetected, nil)
	case x.answerChallenge():
		return false
	}
	x.route = x.port.Route(x.host, x.path, r)
	// A backend that decodes %2F must not see a path for which another rule is meant.
	if loose != x.path && ruleOf(x.port.Route(x.host, loose, r)) != ruleOf(x.route) {
		return x.refuse(http.StatusBadRequest, errAmbiguousPath)
	}
	if x.client.protocol == table.TLS && x.misdirected() {
		return x.refuse(http.StatusMisdirectedRequest, errMisdirected)
	}
	if x.route.Match == nil {
		return x.refuse(http.StatusNotFound, nil)
	}
	x.origin = x.route.Rule.Origin
	return true
}

// misdirected reports whether the handshake does not do for the host, or for a route whose listener
// asks for client certificates.
func (x *exchange) misdirected() bool {
	if l := x.route.Listener; l != nil && l.Termination != nil && l.Termination.ClientCA != nil && !x.client.satisfies(l.Termination) {
		x.closing = true // the settings may have changed since the handshake
		return true
	}
	return !x.client.satisfies(x.port.Termination(x.host))
}

func ruleOf(route table.Route) *table.Rule {
	if route.Match == nil {
		return nil
	}
	return route.Rule
}

// answerChallenge answers an ACME HTTP-01 challenge. The answer depends only on the token and the
// account, so any replica can give it.
func (x *exchange) answerChallenge() bool {
	token, ok := strings.CutPrefix(x.path, "/.well-known/acme-challenge/")
	if !ok || x.port.Challenges[x.host] == "" || token == "" || strings.ContainsFunc(token, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-' || r == '_')
	}) {
		return false
	}
	x.Header().Set("Content-Type", "text/plain")
	_, x.err = io.WriteString(&x.response, token+"."+x.port.Challenges[x.host])
	return true
}

// admit applies the rule's access control.
func (x *exchange) admit() bool {
	rule := x.route.Rule
	switch {
	case rule.Status != 0:
		return x.refuse(rule.Status, errors.New("the rule is invalid: see the status and events of its object"))
	case !allowed(rule.Options, x.from):
		return x.refuse(http.StatusForbidden, nil)
	case rule.HTTPSOnly && x.scheme() == "http":
		return x.redirect(&table.Redirect{Scheme: "https", Status: http.StatusPermanentRedirect})
	}
	x.filters[0] = rule.Filters
	if x.answerPreflight(rule.Filters) { // browsers send no credentials with one
		return false
	}
	if o := rule.Options; o != nil && o.Users != nil {
		if status := x.server.verified.check(o.Users, x.request); status != 0 {
			x.Header().Set("WWW-Authenticate", "Basic realm="+strconv.Quote(o.Realm))
			return x.refuse(status, nil)
		}
	}
	switch o := rule.Options; {
	case o == nil:
	case o.MaxBody > 0 && x.request.ContentLength > o.MaxBody:
		return x.refuse(http.StatusRequestEntityTooLarge, nil)
	case o.AppRoot != "" && x.path == "/":
		return x.redirect(&table.Redirect{URL: o.AppRoot, Status: http.StatusFound})
	}
	return rule.Filters == nil || rule.Filters.Redirect == nil || x.redirect(rule.Filters.Redirect)
}

func (x *exchange) chooseBackend() bool {
	b := pick(x.route.Rule.Backends)
	if b == nil || b.Invalid {
		if isGRPC(x.request) { // which its clients read as UNAVAILABLE
			return x.refuse(http.StatusServiceUnavailable, errInvalidBackend)
		}
		return x.refuse(http.StatusInternalServerError, errInvalidBackend)
	}
	x.chosen, x.filters[1] = b, b.Filters
	if x.answerPreflight(b.Filters) {
		return false
	}
	if b.Filters != nil && b.Filters.Redirect != nil {
		return x.redirect(b.Filters.Redirect)
	}
	if x.endpoints = x.server.Endpoints.Lookup(b.Service); x.endpoints == nil {
		return x.refuse(http.StatusServiceUnavailable, errNoEndpoints)
	}
	return true
}

func isGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

// redirect answers with a location, and returns false.
func (x *exchange) redirect(to *table.Redirect) bool {
	x.Header().Set("Location", x.location(to))
	x.changeResponse(x.Header())
	x.WriteHeader(to.Status)
	return false
}

var defaultPorts = map[string]int32{"http": 80, "https": 443}

func (x *exchange) location(to *table.Redirect) string {
	scheme, host, path := cmp.Or(to.Scheme, x.scheme()), cmp.Or(to.Host, x.host), x.path
	if port := cmp.Or(to.Port, defaultPorts[to.Scheme], x.publicPort()); port != defaultPorts[scheme] {
		host = net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(int(port)))
	}
	if to.Path != nil {
		path = to.Path.Apply(x.route.Match, path)
	}
	if query := x.request.URL.RawQuery; query != "" {
		path += "?" + query
	}
	switch {
	case to.KeepURI:
		return to.URL + path
	case to.URL != "":
		return to.URL
	}
	return scheme + "://" + host + path
}
