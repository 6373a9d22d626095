package server

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/util/flowcontrol"
)

// The times for which reviews are cached match upstream's.
const (
	tokenTTL   = 2 * time.Minute
	allowedTTL = 5 * time.Minute
	deniedTTL  = 30 * time.Second

	cacheSize     = 1024
	reviewTimeout = 10 * time.Second
	// Reviews share the kubelet's API client with status updates and the Lease. They are limited, so
	// that clients of this port cannot starve those.
	reviewsPerSecond = 5
	reviewBurst      = 25
)

var errTooManyReviews = errors.New("too many requests with new credentials; retry later")

// guard authenticates and authorizes each request before it reaches the handler.
type guard struct {
	Config
	// Tokens and permissions have separate limits, so that invalid tokens lock out no certificate.
	tokens, permissions reviews
}

// reviews caches the results of one kind of review, and limits how often it is made.
type reviews struct {
	cache   *cache.LRUExpireCache
	limiter flowcontrol.PassiveRateLimiter
}

func newGuard(c Config) *guard {
	g := &guard{Config: c}
	for _, r := range []*reviews{&g.tokens, &g.permissions} {
		*r = reviews{cache.NewLRUExpireCache(cacheSize), flowcontrol.NewTokenBucketPassiveRateLimiter(reviewsPerSecond, reviewBurst)}
	}
	return g
}

// cached returns the result for a question, and calls review if it has none. Errors are not cached.
func cached[T any](ctx context.Context, r reviews, question []byte, review func(context.Context) (T, time.Duration, error)) (result T, err error) {
	key := sha256.Sum256(question)
	if hit, ok := r.cache.Get(key); ok {
		return hit.(T), nil
	}
	if !r.limiter.TryAccept() {
		return result, errTooManyReviews
	}
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	result, ttl, err := review(ctx)
	if err == nil {
		r.cache.Add(key, result, ttl)
	}
	return result, err
}

func (g *guard) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if len(r.TLS.VerifiedChains) > 0 && g.Trusted(r.TLS.VerifiedChains[0][0]) {
		g.Handler.ServeHTTP(w, r)
		return
	}
	verb, subresources := attributes(r)
	user, err := g.authenticate(r)
	allowed := false
	for _, subresource := range subresources {
		if user != nil && err == nil && !allowed {
			allowed, err = g.authorize(r.Context(), user, verb, subresource)
		}
	}
	switch {
	case errors.Is(err, errTooManyReviews):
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

// authenticate returns the user of a request, or nil if it has no valid credentials.
func (g *guard) authenticate(r *http.Request) (*authenticationv1.UserInfo, error) {
	if len(r.TLS.VerifiedChains) > 0 {
		if s := r.TLS.VerifiedChains[0][0].Subject; s.CommonName != "" {
			return &authenticationv1.UserInfo{Username: s.CommonName, Groups: slices.Concat(s.Organization, []string{"system:authenticated"})}, nil
		}
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "bearer") || token == "" {
		return nil, nil
	}
	return cached(r.Context(), g.tokens, []byte(token), func(ctx context.Context) (*authenticationv1.UserInfo, time.Duration, error) {
		review, err := g.Client.AuthenticationV1().TokenReviews().Create(ctx,
			&authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: token}}, metav1.CreateOptions{})
		if err != nil || !review.Status.Authenticated {
			return nil, deniedTTL, err
		}
		return &review.Status.User, tokenTTL, nil
	})
}

func (g *guard) authorize(ctx context.Context, user *authenticationv1.UserInfo, verb, subresource string) (bool, error) {
	spec := authorizationv1.SubjectAccessReviewSpec{
		User: user.Username, UID: user.UID, Groups: user.Groups, Extra: map[string]authorizationv1.ExtraValue{},
		ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: verb, Version: "v1", Resource: "nodes", Subresource: subresource, Name: g.NodeName},
	}
	for key, values := range user.Extra {
		spec.Extra[key] = authorizationv1.ExtraValue(values)
	}
	question, err := json.Marshal(spec)
	if err != nil {
		return false, err
	}
	return cached(ctx, g.permissions, question, func(ctx context.Context) (bool, time.Duration, error) {
		review, err := g.Client.AuthorizationV1().SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{Spec: spec}, metav1.CreateOptions{})
		if err != nil || !review.Status.Allowed {
			return false, deniedTTL, err
		}
		return true, allowedTTL, nil
	})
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
