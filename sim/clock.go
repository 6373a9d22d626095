package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
)

// clock is a member's clock, which runs a little faster or slower than the World's. Like Linux's
// monotonic clock, it stops while the machine is suspended.
type clock struct {
	w         *World
	machine   uint64        // its number
	skew      float64       // World seconds per second of this clock
	suspended time.Duration // total time suspended, by the World's clock
}

var _ etcd.Clock = (*clock)(nil)

// fastest and slowest are the bounds of skew.
const (
	fastest = 0.97
	slowest = 1.03
)

var epoch = time.Unix(1_700_000_000, 0)

func (c *clock) Now() time.Time {
	return epoch.Add(time.Duration(float64(c.w.now-c.suspended) / c.skew))
}

// Date is the wall clock. It jumps every second, in either direction, by up to a year. The jump
// depends only on the seed and the time, so it consumes no randomness from the rest of the run.
func (c *clock) Date() time.Time {
	now := c.Now().Round(0)
	if c.w.cfg.TrueDates {
		return now
	}
	random := rand.New(rand.NewPCG(c.w.cfg.Seed, c.machine<<32|uint64(c.w.now/time.Second)))
	maxJump := []time.Duration{0, time.Second, time.Hour, 10_000 * time.Hour}[random.IntN(4)]
	return now.Add(time.Duration((2*random.Float64() - 1) * float64(maxJump)))
}

// until returns the World time that remains until this clock shows at.
func (c *clock) until(at time.Time) time.Duration {
	return max(time.Duration(float64(at.Sub(c.Now()))*c.skew), 0) + time.Microsecond // to make up for rounding
}

func (c *clock) Sleep(ctx context.Context, d time.Duration) error {
	waiting, _ := c.WithTimeout(ctx, d)
	for waiting.Err() == nil {
		if err := c.w.running.park(waiting); errors.Is(err, kv.ErrStopped) {
			return err
		}
	}
	return ctx.Err()
}

func (c *clock) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	at := c.Now().Add(d)
	if earlier, ok := ctx.Deadline(); ok && earlier.Before(at) {
		at = earlier
	}
	return deadlineContext{ctx, c, at}, func() {}
}

// deadlineContext is a context whose deadline is on a member's clock.
type deadlineContext struct {
	context.Context
	clock *clock
	at    time.Time
}

func (l deadlineContext) Deadline() (time.Time, bool) { return l.at, true }

func (l deadlineContext) Err() error {
	if err := l.Context.Err(); err != nil {
		return err
	}
	if !l.clock.Now().Before(l.at) {
		return context.DeadlineExceeded
	}
	return nil
}

// processContext is a context that ends with a process.
type processContext struct {
	context.Context
	p *process
}

func (l processContext) Err() error {
	if l.p.run != l.p {
		return kv.ErrStopped
	}
	return nil
}

func (p *process) context() context.Context { return processContext{context.Background(), p} }
