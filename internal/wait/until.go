package wait

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Until calls check ten times a second until it returns nil, the timeout passes or ctx ends. It then
// returns the last error of check.
func Until(ctx context.Context, timeout time.Duration, check func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var last error
	for {
		err := check(limited)
		if err == nil {
			return nil
		}
		if last == nil || limited.Err() == nil { // a call that the timeout cut off says nothing new
			last = err
		}
		if For(limited, 100*time.Millisecond) {
			continue
		}
		if ctx.Err() != nil {
			return errors.Join(context.Cause(ctx), last)
		}
		return fmt.Errorf("timed out after %s: %w", timeout, last)
	}
}
