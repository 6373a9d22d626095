package component

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
)

// reportAfter is how long a Loop fails before its status shows that. An election takes less.
const reportAfter = 5 * time.Second

// Loop reconciles one thing that has no keys; controllers/reconcile has the loop with keys. It logs
// failures, retries them, and shows those that last in the status.
type Loop struct {
	Name    string // of what it syncs
	Logger  *slog.Logger
	Sync    func(context.Context) error
	Changed <-chan struct{} // asks for a sync; may be nil
	Resync  time.Duration   // the longest time between two syncs; 0: none without a change
	// Backoff delays the sync after a failure. A change shortens that to Backoff.First, so one bad
	// object does not hold up the others. Zero: as for the restart of a component.
	Backoff wait.Backoff
	// Advisory makes Run report as a part of its own, which leaves the component and the host healthy.
	Advisory bool

	warnings *loglimit.Logger // for all of Run
}

// Run syncs at once, and then as needed until ctx ends.
func (l Loop) Run(ctx context.Context) {
	if parent, ok := attemptOf(ctx); ok && l.Advisory {
		part := parent.set.add(parent.name+"/"+l.Name, true)
		defer parent.set.remove(part)
		ctx = context.WithValue(ctx, attemptKey{}, attempt{part, parent.fail})
	}
	l.warnings = loglimit.New(l.Logger)
	for l.Retry(ctx) {
		var resync <-chan time.Time
		if l.Resync > 0 {
			resync = time.After(l.Resync)
		}
		l.sleep(ctx, resync)
	}
}

// Retry syncs until that succeeds. It returns false if ctx ends first.
func (l Loop) Retry(ctx context.Context) bool {
	l.Backoff.First, l.Backoff.Max = cmp.Or(l.Backoff.First, firstBackoff), cmp.Or(l.Backoff.Max, maxBackoff)
	if l.warnings == nil {
		l.warnings = loglimit.New(l.Logger)
	}
	for start := time.Now(); ctx.Err() == nil; {
		err := l.Sync(ctx)
		if ctx.Err() != nil {
			break
		}
		level := slog.LevelWarn
		if err == nil || time.Since(start) >= reportAfter {
			Report(ctx, err)
			level = slog.LevelError
		}
		if err == nil {
			return true
		}
		l.warnings.Log(level, "", "sync failed, will retry", "of", l.Name, "err", err)
		delay := l.Backoff.Next()
		retry := time.After(delay)
		wait.For(ctx, min(delay, l.Backoff.First))
		l.sleep(ctx, retry)
	}
	return false
}

func (l Loop) sleep(ctx context.Context, timer <-chan time.Time) {
	select {
	case <-ctx.Done():
	case <-l.Changed:
	case <-timer:
	}
}
