package reconcile

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestManyFailingKeysShareOneRate(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const keys = 10_000
		var failures, successes atomic.Int64
		var repaired atomic.Bool
		loop := NewLoop(Config{Logger: slog.New(slog.DiscardHandler), Lifetime: t.Context()}, "test", 4, func(context.Context, int) error {
			if repaired.Load() {
				successes.Add(1)
				return nil
			}
			failures.Add(1)
			return errors.New("the webhook is down")
		})
		for key := range keys {
			loop.Add(key)
		}
		go loop.Run(t.Context())

		time.Sleep(30 * time.Second)
		if retried, most := failures.Load()-keys, int64(retryBurst+30*retriesPerSecond); retried > most || retried < most/2 {
			t.Errorf("%d retries in 30 s, want close to %d", retried, most)
		}
		time.Sleep(3 * time.Minute)
		repaired.Store(true)
		time.Sleep(maxRetry)
		synctest.Wait()
		if successes.Load() != keys {
			t.Errorf("%d of %d keys have recovered", successes.Load(), keys)
		}
	})
}
