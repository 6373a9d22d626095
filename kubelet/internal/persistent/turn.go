package persistent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/component"
)

// locks has one lock per key. The zero value is ready for use.
type locks struct {
	mu   sync.Mutex
	held map[string]chan struct{} // each is closed when its lock is released
}

// turn is a held lock. Its holder makes calls with do, and then calls end.
type turn struct {
	release func()
	running chan struct{} // of the call that do has abandoned, if any; closed when that returns
}

// take waits for a lock, but not longer than timeout.
func (l *locks) take(ctx context.Context, key string, timeout time.Duration) (*turn, error) {
	expired := time.After(timeout)
	for {
		l.mu.Lock()
		released, busy := l.held[key]
		if !busy {
			if l.held == nil {
				l.held = map[string]chan struct{}{}
			}
			released = make(chan struct{})
			l.held[key] = released
		}
		l.mu.Unlock()
		if !busy {
			return &turn{release: func() {
				l.mu.Lock()
				defer l.mu.Unlock()
				delete(l.held, key)
				close(released)
			}}, nil
		}
		select {
		case <-released:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-expired:
			return nil, errors.New("an earlier operation on the volume has not returned: check its driver, server or disk")
		}
	}
}

// do runs f in its own goroutine, and abandons it if it outlasts ctx or the timeout. The holder must
// make no further call then.
//
// The end of ctx does not cancel f. A driver may finish a canceled call anyway, and the next call,
// which usually undoes this one, must not overtake it.
func (t *turn) do(ctx context.Context, timeout time.Duration, f func(context.Context) error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	call, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	done := make(chan struct{})
	var err error
	go func() {
		defer close(done)
		defer cancel()
		err = component.Catch(func() error { return f(call) })
	}()
	select {
	case <-done:
		return err
	case <-ctx.Done():
		t.running = done
		return ctx.Err()
	case <-time.After(timeout + timeout/10): // If f heeds its deadline, its own error says more.
		t.running = done
		return fmt.Errorf("no answer from the volume within %s: check its driver, server or disk: %w", timeout, context.DeadlineExceeded)
	}
}

// end releases the lock, but not before an abandoned call has returned. So a hung volume costs one
// goroutine, however often it is retried.
func (t *turn) end() {
	if t.running == nil {
		t.release()
		return
	}
	go func() {
		<-t.running
		t.release()
	}()
}

// call runs f like turn.do, as the only call of a turn.
func (m *Manager) call(ctx context.Context, key string, f func(context.Context) error) error {
	t, err := m.locks.take(ctx, key, m.cfg.CallTimeout)
	if err != nil {
		return err
	}
	defer t.end()
	return t.do(ctx, m.cfg.CallTimeout, f)
}

// Access runs f, which uses the files of a pod's volume, with a deadline. f may still be running
// when Access returns an error.
func (m *Manager) Access(ctx context.Context, uid types.UID, name string, f func() error) error {
	return m.call(ctx, "access "+string(uid)+" "+name, func(context.Context) error { return f() })
}

// possiblyDone reports whether a call that failed may have taken effect, or may still do so.
func possiblyDone(err error) bool {
	switch status.Code(err) {
	case codes.Canceled, codes.DeadlineExceeded, codes.Unavailable, codes.ResourceExhausted, codes.Aborted:
		return true
	}
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
