package component

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	firstBackoff = 250 * time.Millisecond
	maxBackoff   = 30 * time.Second
	// An attempt that ran for resetAfter starts the back-off again.
	resetAfter = time.Minute
)

var errReturned = errors.New("stopped unexpectedly")

// attempt is one call of a component's Run. It travels in that call's context.
type attempt struct {
	*state
	fail context.CancelCauseFunc
}

type attemptKey struct{}

func attemptOf(ctx context.Context) (attempt, bool) {
	a, ok := ctx.Value(attemptKey{}).(attempt)
	return a, ok
}

// Supervise runs a part of ctx's component as a separate supervised component, until ctx ends. If
// ctx has no component, the part is still supervised, and reports only to log.
func Supervise(ctx context.Context, log *slog.Logger, name string, run func(context.Context) error) error {
	var st *state
	if parent, ok := attemptOf(ctx); ok {
		st = parent.set.add(parent.name+"/"+name, parent.advisory)
	} else {
		st = NewSet(log, nil).add(name, false)
	}
	defer st.set.remove(st)
	return st.supervise(ctx, run)
}

// supervise repeats run until ctx ends, and returns the error of the attempt that was stopped.
func (st *state) supervise(ctx context.Context, run func(context.Context) error) error {
	backoff := wait.Backoff{First: firstBackoff, Max: maxBackoff}
	for {
		start := time.Now()
		err := st.attempt(ctx, run)
		if ctx.Err() != nil {
			return err
		}
		if time.Since(start) >= resetAfter {
			backoff.Reset()
		}
		st.failed(err)
		delay := backoff.Next()
		st.set.log.Error("component failed, restarting", append(logError(st.name, err), "backoff", delay)...)
		if !wait.For(ctx, delay) {
			return nil
		}
	}
}

// attempt calls run once. It returns nil only if ctx ended and run stopped cleanly.
func (st *state) attempt(ctx context.Context, run func(context.Context) error) error {
	own, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	st.started()
	err := Catch(func() error { return run(context.WithValue(own, attemptKey{}, attempt{st, fail})) })
	switch {
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		return nil
	case ctx.Err() != nil:
		return err
	case own.Err() != nil:
		return context.Cause(own)
	case err == nil:
		return errReturned
	}
	return err
}

// PanicError is a recovered panic.
type PanicError struct {
	Value any
	Stack []byte
}

func (p *PanicError) Error() string { return fmt.Sprintf("panic: %v", p.Value) }

// logError returns the log attributes of a failure, with the stack if it was a panic.
func logError(name string, err error) []any {
	attrs := []any{"component", name, "err", err}
	if p, ok := errors.AsType[*PanicError](err); ok {
		attrs = append(attrs, "stack", string(p.Stack))
	}
	return attrs
}

// Catch calls f and returns its panic as a *PanicError.
func Catch(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = &PanicError{Value: p, Stack: debug.Stack()}
		}
	}()
	return f()
}

// Guard calls f, which has no caller to return an error to: a callback, or the body of a goroutine.
// A panic in f cancels the component of ctx, which then restarts. Outside of any component the
// panic propagates.
func Guard(ctx context.Context, f func()) {
	a, ok := attemptOf(ctx)
	if !ok {
		f()
		return
	}
	if err := Catch(func() error { f(); return nil }); err != nil {
		// Recorded here as well: the panic may have left a lock held, and Run may then never return.
		a.report(err)
		a.fail(err)
	}
}

// Group is an errgroup.Group that returns a goroutine's panic as its error.
type Group struct{ group *errgroup.Group }

// WithContext returns a Group and a context that ends at the group's first error, or when Wait
// returns.
func WithContext(ctx context.Context) (*Group, context.Context) {
	group, ctx := errgroup.WithContext(ctx)
	return &Group{group}, ctx
}

func (g *Group) inner() *errgroup.Group {
	if g.group == nil {
		g.group = new(errgroup.Group)
	}
	return g.group
}

// SetLimit bounds the number of goroutines that run at a time.
func (g *Group) SetLimit(n int) { g.inner().SetLimit(n) }

// Go runs f in a new goroutine. The first call on a zero Group must not run concurrently with
// another.
func (g *Group) Go(f func() error) { g.inner().Go(func() error { return Catch(f) }) }

// Wait waits for all goroutines and returns the first error.
func (g *Group) Wait() error { return g.inner().Wait() }
