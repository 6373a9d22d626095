package wait

import (
	"context"
	"errors"
	"time"
)

// First tries the candidates in a staggered race and returns the first success, or else all errors.
// The next one starts when one fails or after headStart, so a host that drops packets costs no more
// than that. The other attempts are cancelled but not waited for, so try must be safe to abandon.
func First[C, R any](ctx context.Context, headStart time.Duration, candidates []C, try func(context.Context, C) (R, error)) (none R, _ error) {
	if len(candidates) == 0 {
		return none, errors.New("no address is known")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		value R
		err   error
	}
	results := make(chan result, len(candidates))
	var errs []error
	for waiting := candidates; len(errs) < len(candidates); {
		var next <-chan time.Time
		if len(waiting) > 0 {
			go func(c C) {
				value, err := try(ctx, c)
				results <- result{value, err}
			}(waiting[0])
			waiting, next = waiting[1:], time.After(headStart)
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.value, nil
			}
			errs = append(errs, r.err)
		}
	}
	return none, errors.Join(errs...)
}
