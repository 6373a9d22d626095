package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/configfile"
)

// Reviewer calls an authentication or authorization webhook. A kubeconfig describes the connection:
// its cluster is the webhook, and its user is this API server.
type Reviewer struct {
	client  *http.Client
	url     string
	ignored *[]error // a pointer keeps Reviewer comparable, as it was released
}

// reviewTimeout is the timeout of one call.
const reviewTimeout = 30 * time.Second

// NewReviewer reads a kubeconfig.
func NewReviewer(kubeconfig string) (*Reviewer, error) {
	c, ignored, err := configfile.Kubeconfig(kubeconfig)
	if err != nil {
		return nil, err
	}
	client, err := rest.HTTPClientFor(c)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", kubeconfig, err)
	}
	return &Reviewer{client: client, url: c.Host, ignored: &ignored}, nil
}

// Ignored describes the parts of the kubeconfig that have no effect, such as misspelt keys.
func (r *Reviewer) Ignored() []error { return *r.ignored }

// review posts a review object and decodes the response, which has the result in its status.
func (r *Reviewer) review(ctx context.Context, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, r.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Accept", "application/json")
	response, err := r.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxResponse+1))
	switch {
	case err != nil:
		return err
	case len(text) > maxResponse:
		return errors.New("the response is too long")
	case response.StatusCode != http.StatusOK && response.StatusCode != http.StatusCreated:
		return fmt.Errorf("the server responded with status %d", response.StatusCode)
	}
	if err := json.Unmarshal(text, out); err != nil {
		return fmt.Errorf("read the response: %w", err)
	}
	return nil
}

// ttlCache caches responses for a TTL. Failed calls are not cached.
type ttlCache[K comparable, V any] struct {
	mu   sync.Mutex // guards kept
	kept map[K]cacheEntry[V]
}

type cacheEntry[V any] struct {
	value V
	until time.Time
}

// maxCached limits the size of a ttlCache. A full cache is cleared entirely, which costs one call
// per entry.
const maxCached = 4096

func (m *ttlCache[K, V]) get(key K) (V, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, ok := m.kept[key]
	return r.value, ok && time.Now().Before(r.until)
}

func (m *ttlCache[K, V]) put(key K, value V, lifetime time.Duration) {
	if lifetime <= 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.kept == nil || len(m.kept) >= maxCached {
		m.kept = map[K]cacheEntry[V]{}
	}
	m.kept[key] = cacheEntry[V]{value, time.Now().Add(lifetime)}
}
