package reconcile

import (
	"time"

	"golang.org/x/time/rate"
	"k8s.io/client-go/util/workqueue"
)

const (
	// firstRetry and maxRetry bound the back-off of a key that keeps failing.
	firstRetry, maxRetry = 5 * time.Millisecond, time.Minute
	// Back-off alone retries a key 13 times in its first minute. When thousands of keys fail at once,
	// because a webhook is down or the store is overloaded, all of them share this rate.
	retriesPerSecond, retryBurst = 100, 1000
)

// retries has a loop's back-off for each key, and a token bucket for all of them.
type retries[K comparable] struct {
	workqueue.TypedRateLimiter[K]
	bucket *rate.Limiter
}

func newRetries[K comparable]() *retries[K] {
	return &retries[K]{workqueue.NewTypedItemExponentialFailureRateLimiter[K](firstRetry, maxRetry), rate.NewLimiter(retriesPerSecond, retryBurst)}
}

// turn returns how long a retry has to wait for the bucket. It is at most maxRetry, so that the loop
// recovers within that time however long the failure has lasted.
func (r *retries[K]) turn(now time.Time) time.Duration {
	reservation := r.bucket.ReserveN(now, 1)
	if delay := reservation.DelayFrom(now); delay <= maxRetry {
		return delay
	}
	reservation.CancelAt(now)
	return maxRetry
}
