// Package tokens requests and caches the service account tokens of a pod.
package tokens

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// maxAge is the age at which a token is refreshed even if it is far from expiring, so that pods do
// not keep using a long-lived token that may have leaked.
const maxAge = 24 * time.Hour

// maxSkew is how far in the future a token may be dated before the API server rejects it.
const maxSkew = time.Minute

// Issuer issues tokens in the pod's namespace. It is part of client-go's ServiceAccountInterface.
type Issuer interface {
	CreateToken(ctx context.Context, account string, r *authv1.TokenRequest, o metav1.CreateOptions) (*authv1.TokenRequest, error)
}

// Cache holds the tokens of one pod. The zero value is empty. It is safe for concurrent use.
type Cache struct {
	mu     sync.Mutex // guards tokens; not held during a request
	tokens map[key]token
}

type key struct {
	audience string
	seconds  int64
}

type token struct {
	value           authv1.TokenRequestStatus
	issued, refresh time.Time
}

// Token is Issue for a caller that needs no expiration time.
func (c *Cache) Token(ctx context.Context, issuer Issuer, pod *corev1.Pod, p *corev1.ServiceAccountTokenProjection) (string, error) {
	issued, err := c.Issue(ctx, issuer, pod, p)
	return issued.Token, err
}

// Issue returns a token that is bound to the pod. It requests a new one after four fifths of the
// cached token's lifetime. If that fails, it returns the cached token until it expires.
func (c *Cache) Issue(ctx context.Context, issuer Issuer, pod *corev1.Pod, p *corev1.ServiceAccountTokenProjection) (none authv1.TokenRequestStatus, _ error) {
	k := key{p.Audience, ptr.Deref(p.ExpirationSeconds, 0)}
	c.mu.Lock()
	cached, ok := c.tokens[k]
	c.mu.Unlock()
	now := time.Now().Round(0) // Tokens are verified by the wall clock, which may be stepped.
	if now.Before(cached.refresh) && cached.issued.Sub(now) < maxSkew {
		return cached.value, nil
	}
	r := &authv1.TokenRequest{Spec: authv1.TokenRequestSpec{
		ExpirationSeconds: p.ExpirationSeconds,
		BoundObjectRef:    &authv1.BoundObjectReference{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID},
	}}
	if p.Audience != "" {
		r.Spec.Audiences = []string{p.Audience}
	}
	issued, err := issuer.CreateToken(ctx, cmp.Or(pod.Spec.ServiceAccountName, "default"), r, metav1.CreateOptions{})
	switch {
	case err != nil && time.Now().Before(cached.value.ExpirationTimestamp.Time):
		return cached.value, nil
	case err != nil && ok:
		return none, fmt.Errorf("the token has expired and its refresh failed: %w", err)
	case err != nil:
		return none, err
	}
	expires := issued.Status.ExpirationTimestamp.Time
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tokens == nil {
		c.tokens = map[key]token{}
	}
	begins := now
	if s := p.ExpirationSeconds; s != nil { // The master's clock may be the one that is ahead.
		begins = expires.Add(-time.Duration(*s) * time.Second)
	}
	c.tokens[k] = token{issued.Status, begins, now.Add(min(expires.Sub(now)/5*4, maxAge))}
	return issued.Status, nil
}

// Outdate makes Issue request new tokens. The cached ones remain for when that fails.
func (c *Cache) Outdate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for k, t := range c.tokens {
		c.tokens[k] = token{value: t.value}
	}
}
