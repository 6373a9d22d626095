// Package aggregation implements the aggregation layer. It proxies requests for an API group
// version, such as metrics.k8s.io/v1beta1, to the extension API server that an APIService names.
//
// Requests are authenticated and authorized before they are proxied. The user's identity is passed
// in request headers, which the extension server trusts because of this server's front-proxy client
// certificate. The ConfigMap extension-apiserver-authentication tells it how to verify that
// certificate.
package aggregation

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/transport"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/fairness"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/rest"
	"github.com/xebec-io/xebec/apiserver/webhook"
	"github.com/xebec-io/xebec/apiserver/write"
)

// User is the default common name of the front proxy certificate. Aggregated API servers trust the
// user headers of this client only.
const User = "front-proxy-client"

// Identity is the front proxy certificate, and the CAs that aggregated API servers need.
type Identity struct {
	Certificate tls.Certificate // Leaf must be set
	Authority   []byte          // PEM: the CA of Certificate
	Clients     []byte          // PEM: the CA of users' client certificates
	// Renewed, if set, returns the certificate to use now in place of Certificate. Its result must
	// be the same pointer for as long as the certificate is the same.
	Renewed func() *tls.Certificate
	// Rotated, if set, returns the CAs to use now in place of Authority and Clients.
	Rotated func() (authority, clients []byte)
}

// Authentication returns the data of the ConfigMap extension-apiserver-authentication, which
// extension API servers built on k8s.io/apiserver read.
func (i *Identity) Authentication() map[string]string {
	list := func(values ...string) string {
		text, _ := json.Marshal(values) // encoding strings cannot fail
		return string(text)
	}
	authority, clients := i.Authority, i.Clients
	if i.Rotated != nil {
		authority, clients = i.Rotated()
	}
	return map[string]string{
		"client-ca-file":                     string(clients),
		"requestheader-client-ca-file":       string(authority),
		"requestheader-allowed-names":        list(i.Certificate.Leaf.Subject.CommonName),
		"requestheader-username-headers":     list("X-Remote-User"),
		"requestheader-uid-headers":          list("X-Remote-Uid"),
		"requestheader-group-headers":        list("X-Remote-Group"),
		"requestheader-extra-headers-prefix": list("X-Remote-Extra-"),
	}
}

// Config is what an Aggregator needs.
type Config struct {
	Identity *Identity // nil disables aggregation
	Cache    *cache.Cache
	Table    *registry.Table
	Writer   *write.Writer
	Resolve  webhook.Resolver
	Logger   *slog.Logger
	Metrics  prometheus.Registerer // may be nil
	Timeout  time.Duration         // of a proxied request that is not long-running; 0: none
}

// Aggregator proxies requests to aggregated API servers, and keeps their resources in the table.
type Aggregator struct {
	Config
	resource *registry.Resource     // the APIService resource; nil if it is not served
	found    map[string]*discovered // by APIService name; only Run uses it
	metrics  metrics

	mu          sync.Mutex // guards the fields below
	caller      *webhook.Caller
	certificate *tls.Certificate // the one that caller presents
}

// New returns an Aggregator for the APIServices in the cache.
func New(c Config) *Aggregator {
	a := &Aggregator{Config: c, found: map[string]*discovered{}, metrics: newMetrics(c.Metrics)}
	if c.Identity != nil {
		a.resource = c.Table.View().Named(schema.GroupResource{Group: apiregistrationv1.GroupName, Resource: "apiservices"})
	}
	return a
}

// currentCaller returns the caller for the current certificate. A renewal needs new connections,
// because the other servers reject an expired certificate also on an open one.
func (a *Aggregator) currentCaller() *webhook.Caller {
	a.mu.Lock()
	defer a.mu.Unlock()
	certificate := &a.Identity.Certificate
	if a.Identity.Renewed != nil {
		certificate = a.Identity.Renewed()
	}
	if certificate != a.certificate {
		a.certificate, a.caller = certificate, webhook.NewCaller(a.Resolve, *certificate)
	}
	return a.caller
}

// Reconnect makes further requests use new connections.
func (a *Aggregator) Reconnect() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.certificate = nil
}

// Before wraps a handler: it proxies the requests for aggregated APIs and passes the rest to next.
func (a *Aggregator) Before(next http.Handler) http.Handler {
	if a.resource == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		service := a.serviceFor(r.URL.Path)
		if service == nil {
			next.ServeHTTP(w, r)
			return
		}
		if err := a.forward(w, r, service); err != nil {
			rest.WriteError(w, r, err)
		}
	})
}

// Forwards reports whether an aggregated API server serves a path.
func (a *Aggregator) Forwards(path string) bool {
	return a.resource != nil && a.serviceFor(path) != nil
}

// serviceFor returns the APIService that a path belongs to, or nil if it is served locally.
func (a *Aggregator) serviceFor(path string) *apiregistrationv1.APIService {
	below, ok := strings.CutPrefix(path, "/apis/")
	group, below, hasVersion := strings.Cut(below, "/")
	version, _, _ := strings.Cut(below, "/")
	if !ok || !hasVersion || version == "" {
		return nil
	}
	kind := a.Cache.Kind(a.resource)
	o := kind.Get(kind.Key("", version+"."+group))
	if o == nil || a.local(schema.GroupVersion{Group: group, Version: version}) {
		return nil
	}
	obj, err := o.Decoded()
	if err != nil {
		return nil
	}
	service := obj.(*apiregistrationv1.APIService)
	if service.Spec.Service == nil {
		return nil
	}
	return service
}

// local reports whether this server serves the group version itself. An APIService cannot override
// it.
func (a *Aggregator) local(version schema.GroupVersion) bool {
	return slices.ContainsFunc(a.Table.View().Rows, func(r *registry.Resource) bool { return !r.Remote && r.GroupVersion() == version })
}

// server returns the connection settings of an APIService.
func server(s *apiregistrationv1.APIService) *webhook.Server {
	return &webhook.Server{
		Service:  &webhook.Service{Namespace: s.Spec.Service.Namespace, Name: s.Spec.Service.Name, Port: ptr.Deref(s.Spec.Service.Port, 443)},
		CABundle: s.Spec.CABundle, Insecure: s.Spec.InsecureSkipTLSVerify,
	}
}

func (a *Aggregator) forward(w http.ResponseWriter, r *http.Request, service *apiregistrationv1.APIService) error {
	roundTripper, address, err := a.currentCaller().Transport(server(service))
	if err != nil {
		return apierrors.NewServiceUnavailable(err.Error())
	}
	user := authn.UserFrom(r.Context())
	if user == nil {
		return apierrors.NewInternalError(errors.New("the request has no authenticated user"))
	}
	proxy := &httputil.ReverseProxy{
		Transport:     roundTripper,
		FlushInterval: -1, // stream watch events without buffering
		Rewrite: func(p *httputil.ProxyRequest) {
			p.Out.URL.Scheme, p.Out.URL.Host, p.Out.Host = address.Scheme, address.Host, address.Host
			p.Out.Header.Del("Authorization")
			transport.SetAuthProxyHeaders(p.Out, user.Name, user.UID, user.Groups, user.Extra)
			p.SetXForwarded()
		},
		ModifyResponse: acceptResponse,
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			switch r.Context().Err() {
			case context.DeadlineExceeded:
				rest.WriteError(w, r, apierrors.NewTimeoutError(fmt.Sprintf("service %s/%s did not respond: check its pods", service.Spec.Service.Namespace, service.Spec.Service.Name), 0))
			case nil:
				rest.WriteError(w, r, apierrors.NewServiceUnavailable(fmt.Sprintf("error trying to reach service: %v", err)))
			}
		},
	}
	if path := rest.PathOf(r); a.Timeout > 0 && (path == nil || !path.Streams(r)) && r.Header.Get("Upgrade") == "" {
		ctx, cancel := context.WithTimeout(r.Context(), a.Timeout)
		defer cancel()
		r = r.WithContext(ctx)
	}
	fairness.WatchInitialized(r.Context()) // a proxied watch needs no seat here
	proxy.ServeHTTP(w, r)
	return nil
}

// acceptResponse rejects a response that comes after the timeout. Closing a TLS connection tells the
// server first, whose handler may then end with an empty 200 before the socket is closed.
func acceptResponse(r *http.Response) error {
	return cmp.Or(r.Request.Context().Err(), rest.RefuseRedirect(r))
}

// Run checks the availability and discovery of the aggregated API servers periodically, until ctx
// ends.
func (a *Aggregator) Run(ctx context.Context) error {
	if a.resource == nil || a.Cache.Wait(ctx, 1) != nil {
		return nil
	}
	for ctx.Err() == nil {
		a.round(ctx)
	}
	return nil
}
