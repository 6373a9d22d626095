package wait

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff is exponential back-off with jitter. Its delay doubles from First up to Max, and each use
// shortens it by up to a quarter, so that nodes that failed together do not retry together.
type Backoff struct {
	First, Max time.Duration

	delay    time.Duration
	failures int
}

// Next counts a failure and returns the time to wait after it.
func (b *Backoff) Next() time.Duration {
	b.failures++
	b.delay = min(max(2*b.delay, b.First), b.Max)
	return b.delay - rand.N(b.delay/4+1)
}

// Wait is [For] with the result of Next.
func (b *Backoff) Wait(ctx context.Context) bool { return For(ctx, b.Next()) }

// Failures returns the number of failures since the last Reset.
func (b *Backoff) Failures() int { return b.failures }

// Reset starts again at First.
func (b *Backoff) Reset() { b.delay, b.failures = 0, 0 }
