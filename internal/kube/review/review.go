// Package review lets a server delegate authentication and authorization to the API server, through
// TokenReviews and SubjectAccessReviews. Results are cached, and new reviews are rate-limited.
package review

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/flowcontrol"
)

const timeout = 10 * time.Second

// ErrTooMany means that a review was not made because of the rate limit.
var ErrTooMany = errors.New("too many requests with new credentials; retry later")

// Limits bounds the load that a server's clients can put on the API server.
type Limits struct {
	// How long results are cached. A revoked token or permission works for that long.
	TokenTTL, AllowedTTL, DeniedTTL time.Duration

	CacheSize int
	PerSecond float32
	Burst     int
}

// Reviewer asks the API server. It is safe for concurrent use.
type Reviewer struct {
	client kubernetes.Interface
	limits Limits
	// Tokens and permissions have separate limits, so that invalid tokens lock out no certificate.
	tokens, permissions results
}

// results caches the results of one kind of review, and limits how often it is made.
type results struct {
	cache   *cache.LRUExpireCache
	limiter flowcontrol.PassiveRateLimiter
}

// New returns a Reviewer with empty caches.
func New(client kubernetes.Interface, l Limits) *Reviewer {
	r := &Reviewer{client: client, limits: l}
	for _, kind := range []*results{&r.tokens, &r.permissions} {
		*kind = results{cache.NewLRUExpireCache(l.CacheSize), flowcontrol.NewTokenBucketPassiveRateLimiter(l.PerSecond, l.Burst)}
	}
	return r
}

// Bearer returns the user of a request's bearer token, or nil if it has no valid one.
func (r *Reviewer) Bearer(request *http.Request) (*authenticationv1.UserInfo, error) {
	scheme, token, _ := strings.Cut(request.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "bearer") || token == "" {
		return nil, nil
	}
	return cached(request.Context(), r.tokens, []byte(token), func(ctx context.Context) (*authenticationv1.UserInfo, time.Duration, error) {
		review, err := r.client.AuthenticationV1().TokenReviews().Create(ctx,
			&authenticationv1.TokenReview{Spec: authenticationv1.TokenReviewSpec{Token: token}}, metav1.CreateOptions{})
		if err != nil || !review.Status.Authenticated {
			return nil, r.limits.DeniedTTL, err
		}
		return &review.Status.User, r.limits.TokenTTL, nil
	})
}

// Allowed reports whether a user may do what access describes.
func (r *Reviewer) Allowed(ctx context.Context, user *authenticationv1.UserInfo, access authorizationv1.ResourceAttributes) (bool, error) {
	spec := authorizationv1.SubjectAccessReviewSpec{
		User: user.Username, UID: user.UID, Groups: user.Groups, Extra: map[string]authorizationv1.ExtraValue{}, ResourceAttributes: &access,
	}
	for key, values := range user.Extra {
		spec.Extra[key] = authorizationv1.ExtraValue(values)
	}
	question, err := json.Marshal(spec)
	if err != nil {
		return false, err
	}
	return cached(ctx, r.permissions, question, func(ctx context.Context) (bool, time.Duration, error) {
		review, err := r.client.AuthorizationV1().SubjectAccessReviews().Create(ctx, &authorizationv1.SubjectAccessReview{Spec: spec}, metav1.CreateOptions{})
		if err != nil || !review.Status.Allowed {
			return false, r.limits.DeniedTTL, err
		}
		return true, r.limits.AllowedTTL, nil
	})
}

// cached returns the result for a question, and calls review if it has none. Errors are not cached.
func cached[T any](ctx context.Context, r results, question []byte, review func(context.Context) (T, time.Duration, error)) (result T, err error) {
	key := sha256.Sum256(question)
	if hit, ok := r.cache.Get(key); ok {
		return hit.(T), nil
	}
	if !r.limiter.TryAccept() {
		return result, ErrTooMany
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result, ttl, err := review(ctx)
	if err == nil {
		r.cache.Add(key, result, ttl)
	}
	return result, err
}
