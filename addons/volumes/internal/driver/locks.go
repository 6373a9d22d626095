package driver

import (
	"context"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
)

// locks has one lock for each volume and snapshot. A copy locks its new entry first and then its
// source, which exists already and so cannot be the new entry of another copy.
type locks struct {
	mu   sync.Mutex
	held map[lockKey]chan struct{} // closed on release
}

type lockKey struct {
	area pool.Area
	name string
}

func (l *locks) acquire(ctx context.Context, area pool.Area, name string) (release func(), err error) {
	key := lockKey{area, name}
	for {
		l.mu.Lock()
		released, busy := l.held[key]
		if !busy {
			if l.held == nil {
				l.held = map[lockKey]chan struct{}{}
			}
			released = make(chan struct{})
			l.held[key] = released
		}
		l.mu.Unlock()
		if !busy {
			return func() {
				l.mu.Lock()
				defer l.mu.Unlock()
				delete(l.held, key)
				close(released)
			}, nil
		}
		select {
		case <-released:
		case <-ctx.Done():
			return nil, failf(codes.Aborted, "another operation on %s is still running", name)
		}
	}
}
