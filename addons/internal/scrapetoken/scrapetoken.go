// Package scrapetoken provides the token with which an add-on scrapes kubelets. Every node sees it, so
// it belongs to an account that can do nothing but read metrics.
package scrapetoken

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// lifetime is long, because no token can be issued while the store has no quorum.
	lifetime = 12 * time.Hour
	// renewInterval is short, because a rotation of the signing key waits for the renewal.
	renewInterval = time.Minute
	// minInterval bounds the requests for tokens that targets can cause.
	minInterval    = 5 * time.Second
	requestTimeout = 4 * time.Second
)

// Source holds the token of one account.
type Source struct {
	Accounts corev1.ServiceAccountInterface
	Name     string

	token atomic.Pointer[string]

	mu    sync.Mutex // guards the rest, and is held during a request
	tried time.Time
	err   error
}

// Run keeps the token current until ctx ends. While the API is down the last one stays in use.
func (s *Source) Run(ctx context.Context, log *slog.Logger) error {
	component.Loop{Name: "the token for scrapes", Logger: log, Resync: renewInterval, Backoff: wait.Backoff{First: minInterval, Max: minInterval}, Sync: s.renew}.Run(ctx)
	return nil
}

func (s *Source) renew(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.tried) < minInterval {
		return s.err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(lifetime.Seconds()))}}
	if request, s.err = s.Accounts.CreateToken(ctx, s.Name, request, metav1.CreateOptions{}); s.err == nil {
		s.token.Store(&request.Status.Token)
	}
	s.tried = time.Now()
	return s.err
}

// Wrap adds the token to requests, which must have no body. If it has been revoked, as by the removal
// of a node, the request is repeated with a new one.
func (s *Source) Wrap(next http.RoundTripper) http.RoundTripper { return transport{s, next} }

type transport struct {
	*Source
	next http.RoundTripper
}

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.token.Load() == nil {
		if err := t.renew(r.Context()); err != nil {
			return nil, fmt.Errorf("get a token of %s: %w", t.Name, err)
		}
	}
	token := t.token.Load()
	response, err := t.send(r, *token)
	if err != nil || response.StatusCode != http.StatusUnauthorized || t.renew(r.Context()) != nil || t.token.Load() == token {
		return response, err
	}
	response.Body.Close()
	return t.send(r, *t.token.Load())
}

func (t transport) send(r *http.Request, token string) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	return t.next.RoundTrip(r)
}
