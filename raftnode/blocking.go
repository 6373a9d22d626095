package raftnode

import (
	"context"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/wait"
)

// A Node reads the time, starts goroutines and blocks through the functions in this file, so that
// the simulator can schedule it. In production that costs a nil check.

func (n *Node) now() time.Time {
	if n.sim != nil {
		return n.sim.Now()
	}
	return time.Now()
}

// spawn runs f on a goroutine that Run waits for. An error from f stops the member.
func (n *Node) spawn(f func() error) {
	if n.sim != nil {
		n.sim.Go(f)
		return
	}
	n.group.Go(f)
}

// sleep waits for d, or returns ctx's error.
func (n *Node) sleep(ctx context.Context, d time.Duration) error {
	if n.sim != nil {
		return n.sim.Sleep(ctx, d)
	}
	wait.For(ctx, d)
	return ctx.Err()
}

// awaitWork takes the token from a queue's wake channel. It returns false if ctx ends first.
func (n *Node) awaitWork(ctx context.Context, wake <-chan struct{}) bool {
	if n.sim != nil {
		_, err := receive(ctx, n, wake)
		return err == nil
	}
	select {
	case <-wake:
		return true
	case <-ctx.Done():
		return false
	}
}

// receive waits for a value on a buffered channel. It returns ctx's error if ctx ends first, and
// kv.ErrStopped if the member has stopped.
func receive[T any](ctx context.Context, n *Node, c <-chan T) (value T, _ error) {
	if n.sim != nil {
		if err := n.sim.Wait(ctx, func() bool { return len(c) > 0 }); err != nil {
			return value, err
		}
		return <-c, nil
	}
	select {
	case value = <-c:
		return value, nil
	case <-ctx.Done():
		return value, ctx.Err()
	case <-n.ended:
	}
	select {
	case value = <-c: // a leader that removed itself has stopped, but has a result
		return value, nil
	default:
		return value, kv.ErrStopped
	}
}
