package server

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"

	"github.com/xebec-io/xebec/internal/kube/review"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// The cache times match upstream's. Reviews share the kubelet's API client with status updates and
// the Lease, so their rate is low: clients of this port must not starve those.
var limits = review.Limits{TokenTTL: 2 * time.Minute, AllowedTTL: 5 * time.Minute, DeniedTTL: 30 * time.Second, CacheSize: 1024, PerSecond: 5, Burst: 25}

// guard authenticates and authorizes each request before it reaches the handler.
type guard struct {
	Config
	reviewer *review.Reviewer
}

func newGuard(c Config) *guard { return &guard{c, review.New(c.Client, limits)} }

func (g *guard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if len(r.TLS.VerifiedChains) > 0 {
		if c := r.TLS.VerifiedChains[0][0]; c.Subject.CommonName != identity.Administrator && g.Trusted(c) {
			g.Handler.ServeHTTP(w, r)
			return
		}
	}
	verb, subresources := attributes(r)
	user, err := g.authenticate(r)
	if user != nil && revocable(user) {
		http.Error(w, "this credential is valid only at the API server: use /api/v1/nodes/"+g.NodeName+"/proxy there", http.StatusUnauthorized)
		return
	}
	allowed := false
	for _, subresource := range subresources {
		if user != nil && err == nil && !allowed {
			allowed, err = g.reviewer.Allowed(r.Context(), user, authorizationv1.ResourceAttributes{
				Verb: verb, Version: "v1", Resource: "nodes", Subresource: subresource, Name: g.NodeName,
			})
		}
	}
	switch {
	case errors.Is(err, review.ErrTooMany):
		w.Header().Set("Retry-After", "1")
		http.Error(w, err.Error(), http.StatusTooManyRequests)
	case err != nil:
		g.Logger.Warn("reviewing a request to the kubelet API failed", "err", err)
		http.Error(w, "the kubelet cannot reach the API server to check this request; retry later", http.StatusServiceUnavailable)
	case user == nil:
		http.Error(w, "Unauthorized", http.StatusUnauthorized)
	case !allowed:
		http.Error(w, fmt.Sprintf("Forbidden (user=%s, verb=%s, resource=nodes, subresource(s)=%v)", user.Username, verb, subresources), http.StatusForbidden)
	default:
		r.Header.Del("Authorization") // Streams are proxied to the runtime, which must not see it.
		g.Handler.ServeHTTP(w, r)
	}
}

// revocable reports whether `xebec user revoke` applies to a user. A kubelet cannot follow that: it
// knows no revoked certificates, caches its reviews, and does not review open streams again.
func revocable(user *authenticationv1.UserInfo) bool {
	return user.Username == identity.Administrator || strings.HasPrefix(user.Username, "system:serviceaccount:"+identity.UserNamespace+":")
}

// authenticate returns the user of a request, or nil if it has no valid credentials.
func (g *guard) authenticate(r *http.Request) (*authenticationv1.UserInfo, error) {
	if len(r.TLS.VerifiedChains) > 0 {
		if s := r.TLS.VerifiedChains[0][0].Subject; s.CommonName != "" {
			return &authenticationv1.UserInfo{Username: s.CommonName, Groups: slices.Concat(s.Organization, []string{"system:authenticated"})}, nil
		}
	}
	return g.reviewer.Bearer(r)
}

// attributes returns the verb of a request, and the subresources of the Node of which any one
// grants it.
func attributes(r *http.Request) (verb string, subresources []string) {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		verb = "get"
	case http.MethodPut:
		verb = "update"
	case http.MethodPatch, http.MethodDelete:
		verb = strings.ToLower(r.Method)
	default:
		verb = "create"
	}
	switch first, _, _ := strings.Cut(strings.TrimPrefix(path.Clean(r.URL.Path), "/"), "/"); first {
	case "stats", "metrics":
		return verb, []string{first}
	case "pods", "healthz", "configz":
		return verb, []string{first, "proxy"}
	case "exec", "attach", "portForward":
		// A WebSocket handshake is a GET. Permission to read must not be enough to run commands.
		return "create", []string{"proxy"}
	}
	return verb, []string{"proxy"}
}
