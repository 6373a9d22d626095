package dataplane

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/xebec-io/xebec/addons/ingress/internal/endpoints"
	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

// statusClientClosed is nginx's status for a request whose client left. It is only logged.
const statusClientClosed = 499

var errTimeout = errors.New("the route's timeout has passed")

type bufferPool struct{ pool sync.Pool }

type copyBuffer = [16 << 10]byte

var buffers = &bufferPool{sync.Pool{New: func() any { return new(copyBuffer) }}}

func (p *bufferPool) Get() []byte  { return p.pool.Get().(*copyBuffer)[:] }
func (p *bufferPool) Put(b []byte) { p.pool.Put((*copyBuffer)(b)) }

// forwarding is the state of an exchange that goes to a backend.
type forwarding struct {
	chosen    *table.Backend
	endpoints *endpoints.Set
	target    string      // the path that the backend gets
	affinity  string      // the value of the client's cookie
	deadline  *time.Timer // of the route's timeout, or nil
}

func (x *exchange) forward() {
	x.target = x.path
	for _, f := range x.filters {
		if f != nil && f.Path != nil {
			x.target = f.Path.Apply(x.route.Match, x.path)
		}
	}
	if x.target != x.path {
		// A pattern such as /app(.*) can make a dot segment out of /app../private.
		if _, ok := table.Loose(x.target + ";"); !ok {
			x.refuse(http.StatusBadRequest, errAmbiguousPath)
			return
		}
	}
	if rule := x.route.Rule; rule.Timeout > 0 || rule.Options != nil {
		defer x.limit(rule)()
	}
	if x.body != nil && !x.http2 {
		// net/http would otherwise discard the rest of the body when the response starts.
		x.control((*http.ResponseController).EnableFullDuplex)
		x.upload = x.body
	}
	mirrored := x.prepareMirrors()
	proxy := httputil.ReverseProxy{
		Rewrite: x.rewrite, Transport: x, ModifyResponse: x.modify, ErrorHandler: x.fail, BufferPool: buffers, ErrorLog: x.server.quiet,
	}
	proxy.ServeHTTP(&x.response, x.request)
	x.sendMirrors(mirrored)
}

// limit starts the rule's timers, and returns a function that stops them.
func (x *exchange) limit(rule *table.Rule) (stop func()) {
	ctx, cancel := context.WithCancelCause(x.request.Context())
	expire := func() { cancel(errTimeout) }
	if rule.Timeout > 0 {
		x.deadline = time.AfterFunc(rule.Timeout, expire)
	}
	if o := rule.Options; o != nil {
		if o.ReadTimeout > 0 {
			x.deadline = time.AfterFunc(o.ReadTimeout, expire)
			x.progress = func() { x.deadline.Reset(o.ReadTimeout) }
		}
		if o.ConnectTimeout > 0 {
			ctx = context.WithValue(ctx, connectTimeoutKey{}, o.ConnectTimeout)
		}
		if x.body != nil {
			x.body.limit = o.MaxBody
		}
	}
	x.request = x.request.WithContext(ctx)
	return func() {
		x.stopDeadline()
		cancel(nil)
	}
}

func (x *exchange) stopDeadline() {
	if x.deadline != nil {
		x.deadline.Stop()
	}
}

func (x *exchange) rewrite(p *httputil.ProxyRequest) {
	out := p.Out
	out.URL.RawPath, out.URL.RawQuery = x.target, p.In.URL.RawQuery
	out.URL.Path, _ = url.PathUnescape(x.target) // normalized paths have valid escapes
	if out.Body != nil {
		out.Body = x.body
	}
	h := out.Header
	// After an upgrade to HTTP/2 the client would send requests past the route's rules.
	if upgrade := h["Upgrade"]; len(upgrade) > 0 && strings.Contains(strings.ToLower(upgrade[0]), "h2") {
		delete(h, "Upgrade")
		delete(h, "Connection")
	}
	x.setForwarded(h)
	for _, f := range x.filters {
		if f == nil {
			continue
		}
		changeHeader(h, f.Request)
		if host := h["Host"]; len(host) > 0 {
			out.Host = host[0]
		}
		if f.Host != "" {
			out.Host = f.Host
		}
	}
	h[loopHeader] = append(slices.Clip(p.In.Header[loopHeader]), loopToken) // last, so that no filter removes it
}

func changeHeader(h http.Header, change *table.HeaderChange) {
	if change == nil {
		return
	}
	for _, name := range change.Remove {
		delete(h, name)
	}
	for _, v := range change.Set {
		h[v.Name] = []string{v.Value}
	}
	for _, v := range change.Add {
		h[v.Name] = append(h[v.Name], v.Value)
	}
}

// RoundTrip sends the request to an endpoint. If it cannot connect, it tries the next.
func (x *exchange) RoundTrip(out *http.Request) (response *http.Response, err error) {
	transport, scheme := x.server.backends.transport(x.chosen.TLS, x.route.Listener.ClientCertificate, x.chosen.HTTP2 && out.Header["Upgrade"] == nil)
	addresses, first := x.endpoints.Addresses, x.firstEndpoint()
	for i := range min(len(addresses), connectAttempts) {
		if i > 0 {
			out = out.Clone(out.Context()) // the transport may still read the previous one
		}
		x.backend = addresses[(first+i)%len(addresses)]
		out.URL.Scheme, out.URL.Host = scheme, x.backend
		response, err = transport.RoundTrip(out)
		if _, unsent := errors.AsType[connectError](err); !unsent || x.body != nil && x.body.touched() {
			break
		}
	}
	return response, err
}

func (x *exchange) firstEndpoint() int {
	if o := x.route.Rule.Options; o != nil && o.Cookie != "" {
		if cookie, err := x.request.Cookie(o.Cookie); err == nil {
			x.affinity = cookie.Value
			if i := slices.IndexFunc(x.endpoints.Addresses, func(a string) bool { return affinityOf(a) == x.affinity }); i >= 0 {
				return i
			}
		}
	}
	return x.endpoints.Next()
}

func affinityOf(address string) string { return strconv.FormatUint(xxhash.Sum64String(address), 36) }

func (x *exchange) modify(response *http.Response) error {
	if response.StatusCode == http.StatusSwitchingProtocols {
		x.stopDeadline() // timeouts are for requests, not for the life of a WebSocket
		x.status = response.StatusCode
	} else if x.progress != nil {
		x.progress()
	}
	if o := x.route.Rule.Options; o != nil && o.Cookie != "" && x.affinity != affinityOf(x.backend) {
		cookie := http.Cookie{Name: o.Cookie, Value: affinityOf(x.backend), Path: "/", MaxAge: o.CookieMaxAge, HttpOnly: true, Secure: x.scheme() == "https"}
		response.Header.Add("Set-Cookie", cookie.String())
	}
	x.changeResponse(response.Header)
	return nil
}

func (x *exchange) changeResponse(h http.Header) {
	for _, f := range x.filters {
		if f != nil {
			addCORS(h, f.CORS, x.request)
			changeHeader(h, f.Response)
		}
	}
}

func (x *exchange) fail(_ http.ResponseWriter, _ *http.Request, err error) {
	status, cause := http.StatusBadGateway, context.Cause(x.request.Context())
	var bodyErr error
	if x.body != nil {
		bodyErr = x.body.failure()
	}
	switch timeout, ok := errors.AsType[net.Error](err); {
	case errors.Is(bodyErr, errBodyTooLarge):
		status, err = http.StatusRequestEntityTooLarge, bodyErr
	case errors.Is(bodyErr, os.ErrDeadlineExceeded):
		status, err = http.StatusRequestTimeout, bodyErr
	case errors.Is(cause, errTimeout):
		status, err = http.StatusGatewayTimeout, cause
	case cause != nil:
		status = statusClientClosed
	case bodyErr != nil:
		status, err = http.StatusBadRequest, bodyErr
	case ok && timeout.Timeout():
		status = http.StatusGatewayTimeout
	}
	if status == http.StatusBadGateway {
		x.server.warnings.Warn(x.backend, "ingress request to a backend failed", "namespace", x.origin.Namespace, "name", x.origin.Name, "backend", x.backend, "err", err)
	}
	x.refuse(status, err)
}
