package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"time"

	"github.com/coder/websocket"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	dialTimeout          = 15 * time.Second
	firstRetry, maxRetry = 250 * time.Millisecond, 5 * time.Second
	// reportAfter is longer than the relay takes to start, which is no news.
	reportAfter = time.Minute
)

var discard = slog.NewLogLogger(slog.DiscardHandler, 0) // for clients that disconnect

// RunAgent serves the relay's requests to a member until ctx ends.
func RunAgent(ctx context.Context, name string, member, hub *rest.Config, log *slog.Logger) error {
	client, err := federationapi.NewClient(hub)
	if err != nil {
		return err
	}
	handler, err := readOnly(member, func(ctx context.Context, namespace string) bool {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		works, err := client.Works(federationapi.MemberNamespace(name)).List(ctx, metav1.ListOptions{})
		return err == nil && slices.ContainsFunc(works.Items, func(w federationapi.Work) bool { return w.Spec.Object.Namespace == namespace })
	})
	if err != nil {
		return err
	}
	transport, err := rest.TransportFor(hub)
	if err != nil {
		return err
	}
	address, _, err := rest.DefaultServerUrlFor(hub)
	if err != nil {
		return err
	}
	target := address.JoinPath(tunnelPath(federationapi.MemberNamespace(name))).String()
	connected, reported := time.Now(), false
	backoff := wait.Backoff{First: firstRetry, Max: maxRetry}
	for ctx.Err() == nil {
		if err := serveTunnel(ctx, &http.Client{Transport: transport}, target, handler); err == nil {
			connected, reported = time.Now(), false
			backoff.Reset()
		} else if !reported && time.Since(connected) > reportAfter && ctx.Err() == nil {
			log.Warn("connecting to the hub's relay failed, will retry", "err", err)
			reported = true
		}
		backoff.Wait(ctx)
	}
	return nil
}

// serveTunnel returns an error if it could not connect, and nil when the tunnel has ended.
func serveTunnel(ctx context.Context, client *http.Client, target string, handler http.Handler) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(dialTimeout, cancel)
	socket, _, err := websocket.Dial(ctx, target, &websocket.DialOptions{HTTPClient: client}) // It closes the response's body.
	if timeout.Stop(); err != nil {
		return err
	}
	defer socket.CloseNow()
	conn := notifyingConn{websocket.NetConn(ctx, socket, websocket.MessageBinary), cancel}
	server := &http.Server{Handler: handler, Protocols: plainHTTP2(), HTTP2: &tunnelConfig, ErrorLog: discard}
	defer server.Close()
	_ = server.Serve(&singleListener{ctx: ctx, conn: conn}) // It ends with the connection.
	return nil
}

// readOnly returns a proxy to the member's API server for the requests that the relay may send. That of
// an older hub runs on a worker, so it gets Secrets only from namespaces where the hub has placed objects.
func readOnly(member *rest.Config, placed func(ctx context.Context, namespace string) bool) (http.Handler, error) {
	transport, err := rest.TransportFor(member)
	if err != nil {
		return nil, err
	}
	server, _, err := rest.DefaultServerUrlFor(member)
	if err != nil {
		return nil, err
	}
	proxy := &httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1, ErrorLog: discard,
		Rewrite: func(p *httputil.ProxyRequest) {
			rewrite(p, &url.URL{Scheme: server.Scheme, Host: server.Host, Path: p.In.URL.Path, RawQuery: p.In.URL.RawQuery})
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			extension.WriteError(w, fmt.Errorf("the member's API server does not respond: %w", err))
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, err := required(r.URL, func(string) bool { return false })
		if err != nil { // Only now is it worth a request to the hub.
			_, err = required(r.URL, func(namespace string) bool { return placed(r.Context(), namespace) })
		}
		if err != nil || r.Method != http.MethodGet {
			extension.WriteError(w, forbidden(cmp.Or(err, errNotRelayed)))
			return
		}
		proxy.ServeHTTP(w, r)
	}), nil
}

// rewrite sends a request to target without a body, and without headers that name a user.
func rewrite(p *httputil.ProxyRequest, target *url.URL) {
	p.Out.URL, p.Out.Host, p.Out.Header = target, target.Host, only(p.In.Header, "Accept", "Accept-Encoding")
	p.Out.Body, p.Out.ContentLength = nil, 0
}

func only(h http.Header, names ...string) http.Header {
	kept := http.Header{}
	for _, name := range names {
		if values := h[name]; values != nil {
			kept[name] = values
		}
	}
	return kept
}

func plainHTTP2() *http.Protocols {
	p := &http.Protocols{}
	p.SetUnencryptedHTTP2(true) // The WebSocket is inside TLS.
	return p
}

// notifyingConn calls closed when its user gives it up.
type notifyingConn struct {
	net.Conn
	closed context.CancelFunc
}

// Close calls closed first, which spares the WebSocket's closing handshake with a peer that is gone.
func (c notifyingConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// singleListener accepts one connection, and then waits for the end of ctx.
type singleListener struct {
	ctx      context.Context
	conn     net.Conn
	accepted bool
}

func (l *singleListener) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l.conn, nil
	}
	<-l.ctx.Done()
	return nil, errors.New("the tunnel has ended")
}

func (l *singleListener) Close() error   { return nil }
func (l *singleListener) Addr() net.Addr { return l.conn.LocalAddr() }
