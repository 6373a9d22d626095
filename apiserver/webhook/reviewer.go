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

// reviewTime is the timeout of one call.
const reviewTime = 30 * time.Second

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

// review posts a review and reads the same object back, with its status.
func (r *Reviewer) review(ctx context.Context, question, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, reviewTime)
	defer cancel()
	body, err := json.Marshal(question)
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
	text, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer+1))
	switch {
	case err != nil:
		return err
	case len(text) > maxAnswer:
		return errors.New("the response is too long")
	case response.StatusCode != http.StatusOK && response.StatusCode != http.StatusCreated:
		return fmt.Errorf("the server responded with status %d", response.StatusCode)
	}
	if err := json.Unmarshal(text, answer); err != nil {
		return fmt.Errorf("read the response: %w", err)
	}
	return nil
}

// memory caches responses for a TTL. Failed calls are not cached.
type memory[K comparable, V any] struct {
	mu   sync.Mutex // guards kept
	kept map[K]remembered[V]
}

type remembered[V any] struct {
	value V
	until time.Time
}

// maxRemembered bounds a memory. What is over is forgotten all at once: it costs a question each.
const maxRemembered = 4096

func (m *memory[K, V]) get(key K) (V, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, ok := m.kept[key]
	return r.value, ok && time.Now().Before(r.until)
}

func (m *memory[K, V]) put(key K, value V, lifetime time.Duration) {
	if lifetime <= 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.kept == nil || len(m.kept) >= maxRemembered {
		m.kept = map[K]remembered[V]{}
	}
	m.kept[key] = remembered[V]{value, time.Now().Add(lifetime)}
}
