// Package failover sends API requests to whichever master of a kubeconfig works.
//
// Requests go to one master until it fails. A request is then repeated on another master if that is
// safe: if it only reads, or if it was never sent. A stream that breaks is not resumed; its reader
// starts a new request.
package failover

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/apis/access"
)

// A master that loses power closes no connection. HTTP/2 pings find that out within pingAfter plus
// pingTimeout.
const (
	dialTimeout = 5 * time.Second
	pingAfter   = 3 * time.Second
	pingTimeout = 7 * time.Second
)

// Masters is the API of one cluster. All its users share its connections.
type Masters struct {
	Name      string // of the kubeconfig's context
	Namespace string // of that context; may be empty

	kubeconfig *api.Config
	base       *rest.Config
	transport  http.RoundTripper
	current    atomic.Pointer[url.URL]
	choosing   singleflight.Group
}

// New returns the masters of the kubeconfig's current context.
func New(kubeconfig *api.Config) (*Masters, error) {
	base, err := clientcmd.NewDefaultClientConfig(*kubeconfig, nil).ClientConfig()
	if err != nil {
		return nil, err
	}
	base.UserAgent = "xebec-dashboard"
	first, _, err := rest.DefaultServerUrlFor(base)
	if err != nil {
		return nil, err
	}
	tls, err := rest.TLSConfigFor(base)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{
		Proxy:               base.Proxy,
		DialContext:         (&net.Dialer{Timeout: dialTimeout}).DialContext,
		TLSClientConfig:     tls,
		TLSHandshakeTimeout: 10 * time.Second,
		IdleConnTimeout:     90 * time.Second,
		DisableCompression:  true,
		ForceAttemptHTTP2:   true,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: pingAfter, PingTimeout: pingTimeout},
	}
	if transport.Proxy == nil {
		transport.Proxy = http.ProxyFromEnvironment
	}
	m := &Masters{Name: kubeconfig.CurrentContext, kubeconfig: kubeconfig, base: base}
	m.Namespace = kubeconfig.Contexts[kubeconfig.CurrentContext].Namespace
	m.current.Store(first)
	m.transport, err = rest.HTTPWrappersForConfig(base, transport)
	return m, err
}

// Config returns a client configuration that fails over, with the kubeconfig's credentials.
func (m *Masters) Config() *rest.Config {
	return &rest.Config{Host: m.base.Host, Transport: m, UserAgent: m.base.UserAgent, QPS: -1, WarningHandler: rest.NoWarnings{}}
}

// Direct returns a configuration for the current master alone. Protocols that upgrade a connection
// need it, because they dial by themselves.
func (m *Masters) Direct() *rest.Config {
	config := rest.CopyConfig(m.base)
	config.Host = m.current.Load().String()
	return config
}

// RoundTrip sends the request to the current master, or else to one other.
func (m *Masters) RoundTrip(r *http.Request) (*http.Response, error) {
	tried := m.current.Load()
	response, err := m.send(r, tried)
	// An aggregated API that is down also gives 503, so the response stands if the master is ready.
	if r.Context().Err() != nil || err == nil && response.StatusCode != http.StatusServiceUnavailable {
		return response, err
	}
	next := m.replace(tried)
	var op *net.OpError
	unsent := errors.As(err, &op) && op.Op == "dial"
	if next.Host == tried.Host || r.Method != http.MethodGet && !unsent || r.Body != nil && r.GetBody == nil {
		return response, err
	}
	if err == nil {
		_ = response.Body.Close()
	}
	if r.Body != nil {
		r = r.Clone(r.Context())
		if r.Body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
	return m.send(r, next)
}

func (m *Masters) send(r *http.Request, master *url.URL) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Host, r.Host = master.Host, ""
	return m.transport.RoundTrip(r)
}

// replace chooses a master in place of one that has failed. It may choose the same again.
func (m *Masters) replace(failed *url.URL) *url.URL {
	_, _, _ = m.choosing.Do("", func() (any, error) {
		if m.current.Load() != failed || len(access.Servers(m.kubeconfig)) < 2 {
			return nil, nil
		}
		// All waiting requests share the choice, so none may cancel it. Connect has its own timeout.
		cluster, err := access.Connect(context.Background(), m.kubeconfig)
		if err != nil {
			return nil, err
		}
		chosen, _, err := rest.DefaultServerUrlFor(cluster.REST)
		if err == nil {
			m.current.Store(chosen)
		}
		return nil, err
	})
	return m.current.Load()
}
