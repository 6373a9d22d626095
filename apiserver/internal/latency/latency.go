// Package latency tracks the time that a request spends waiting in admission webhooks and in the
// queues of API Priority and Fairness. That time depends on the cluster's configuration, so
// Kubernetes' latency SLI excludes it.
package latency

import (
	"context"
	"sync"
	"time"
)

// tracker sums the time in which at least one wait is in progress. Webhooks run concurrently.
type tracker struct {
	mu       sync.Mutex // guards the fields below
	waits    int
	since    time.Time // when waits became positive
	excluded time.Duration
}

type key struct{}

// WithTracker returns a context that records the waits of one request.
func WithTracker(ctx context.Context) context.Context {
	return context.WithValue(ctx, key{}, new(tracker))
}

// Exclude starts a wait and returns the function that ends it. Without a tracker it does nothing.
func Exclude(ctx context.Context) (end func()) {
	t, ok := ctx.Value(key{}).(*tracker)
	if !ok {
		return func() {}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waits++; t.waits == 1 {
		t.since = time.Now()
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.waits--; t.waits == 0 {
			t.excluded += time.Since(t.since)
		}
	}
}

// Excluded returns the total time of the finished waits. Overlapping waits count once.
func Excluded(ctx context.Context) time.Duration {
	t, ok := ctx.Value(key{}).(*tracker)
	if !ok {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.excluded
}
