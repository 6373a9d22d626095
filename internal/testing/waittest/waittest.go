// Package waittest lets tests wait for a condition. Each function fails the test after [Limit].
package waittest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
)

// Limit only ends a test that would hang. It allows for a machine that is busy with something else.
const Limit = 4 * time.Minute

// Retry calls check until it returns nil. It also works in a cleanup function.
func Retry(t testing.TB, check func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Limit)
	defer cancel()
	var last error
	for start := time.Now(); ; {
		called := time.Now()
		err := check(ctx)
		if err == nil {
			return
		}
		if last == nil || ctx.Err() == nil { // A call that the limit cut off says nothing new.
			last = err
		}
		// A short wait ends promptly, and a long one takes little CPU. A check that starts the program
		// takes some 200 ms of it, and must leave the larger part to what the test waits for.
		took := time.Since(called)
		pause := min(max(time.Millisecond, time.Since(start)/20, 4*took), 100*time.Millisecond)
		pause = max(pause, min(2*took, time.Second))
		if !wait.For(ctx, pause) {
			t.Fatalf("timed out after %v: %v", Limit, last)
		}
	}
}

// Until is Retry with a description of what it waits for.
func Until(t testing.TB, what string, check func() error) {
	t.Helper()
	Retry(t, func(context.Context) error {
		if err := check(); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		return nil
	})
}

// UntilTrue is Until for a condition that has no error to show.
func UntilTrue(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Until(t, what, func() error {
		if !holds() {
			return errors.New("still false")
		}
		return nil
	})
}
