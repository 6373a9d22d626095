package raftnode

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/fence"
)

// This file has the two kinds of client request, proposals and linearizable reads. Each has a
// blocking form (Propose, ReadIndex) and an asynchronous form with a callback (Submit,
// ReadIndexAsync).

// Propose replicates a command and returns the result from this member's state machine. Concurrent
// commands are batched into one raft entry. A command that is lost in a leader change is retried,
// and no command is applied twice.
//
// After kv.ErrTooManyRequests or kv.ErrNoLeader the command has no effect. After kv.ErrTimeout,
// kv.ErrStopped or cancellation of ctx it may still take effect. A context of fence.WithTerm
// restricts the command as ProposeInTerm does.
func (n *Node) Propose(ctx context.Context, command []byte) (any, error) {
	if len(command) > n.cfg.MaxCommandBytes {
		return nil, fmt.Errorf("%w: command of %d bytes, at most %d are allowed", ErrTooLarge, len(command), n.cfg.MaxCommandBytes)
	}
	term := fence.Term(ctx)
	return n.propose(ctx, len(command), func(c *Core, sequence uint64) error {
		c.ProposeInTerm(sequence, term, command)
		return nil
	})
}

// ProposeInTerm proposes commands that are valid only while this member is the leader of the given
// term, and returns the first error. A command that was not appended in that term never will be,
// and fails with ErrNotLeader.
func (n *Node) ProposeInTerm(ctx context.Context, term uint64, commands [][]byte) error {
	var first error
	waiting := make([]*waiter, 0, len(commands))
	for _, command := range commands {
		w, err := n.start(ctx, len(command), func(c *Core, sequence uint64) error {
			c.ProposeInTerm(sequence, term, command)
			return nil
		})
		if err != nil {
			first = err
			break
		}
		waiting = append(waiting, w)
	}
	for _, w := range waiting {
		if _, err := n.await(ctx, w); first == nil {
			first = err
		}
	}
	return first
}

// ChangeMembers adds, promotes, updates or removes a member and returns when the change has taken
// effect here.
func (n *Node) ChangeMembers(ctx context.Context, change ConfChange) error {
	_, err := n.propose(ctx, len(change.Context), func(c *Core, sequence uint64) error {
		return c.ProposeConfChange(sequence, change)
	})
	return err
}

// Submit is the asynchronous form of Propose. It calls done exactly once, when the command has been
// applied, has failed, or the timeout limit has expired. done usually runs on the apply loop, so it
// must not block. Call Flush after one or more calls to Submit or ReadIndexAsync.
func (n *Node) Submit(command []byte, limit time.Duration, done func(Result)) {
	var err error
	if len(command) > n.cfg.MaxCommandBytes {
		err = fmt.Errorf("%w: command of %d bytes, at most %d are allowed", ErrTooLarge, len(command), n.cfg.MaxCommandBytes)
	} else {
		_, err = n.writes.add(len(command), n.now().Add(limit), done, func(w *waiter) {
			n.steps.putWrite(func(c *Core) error { c.Propose(w.sequence, command); return nil })
		})
	}
	if err != nil {
		n.metrics.failed.Inc()
		done(Result{Err: err})
	}
}

// Flush starts processing the requests that Submit and ReadIndexAsync have queued. Without it, they
// wait for the next combining pass, which is at most a tick away.
func (n *Node) Flush() {
	n.combine()
	if n.steps.proposed.Load() {
		n.appends.notify()
	}
}

// expire fails the Submit and ReadIndexAsync requests whose deadline has passed.
func (n *Node) expire(now time.Time) {
	for _, sequence := range n.reads.late(now) {
		err := kv.ErrTimeout
		if n.core.leader.Leader == 0 {
			err = kv.ErrNoLeader
		}
		n.reads.finish(sequence, Result{Err: err})
	}
	for _, sequence := range n.writes.late(now) {
		err := kv.ErrTimeout
		if n.core.Cancel(sequence) && n.core.leader.Leader == 0 {
			err = kv.ErrNoLeader
		}
		n.metrics.failed.Inc()
		n.writes.finish(sequence, Result{Err: err})
	}
}

func (n *Node) propose(ctx context.Context, size int, start func(c *Core, sequence uint64) error) (any, error) {
	w, err := n.start(ctx, size, start)
	if err != nil {
		return nil, err
	}
	return n.await(ctx, w)
}

// start queues a proposal for the Core.
func (n *Node) start(ctx context.Context, size int, start func(c *Core, sequence uint64) error) (*waiter, error) {
	if err := ctx.Err(); err != nil {
		return nil, contextError(err)
	}
	results := make(chan Result, 1)
	// The sequence number is assigned and queued under one lock, because the Core requires
	// ascending order.
	w, err := n.writes.add(size, time.Time{}, func(r Result) { results <- r }, func(w *waiter) {
		n.steps.putWrite(func(c *Core) error {
			if err := start(c, w.sequence); err != nil {
				n.writes.finish(w.sequence, Result{Err: err})
			}
			return nil
		})
	})
	if err != nil {
		n.metrics.failed.Inc()
		return nil, err
	}
	w.results = results
	n.Flush()
	return w, nil
}

// await waits for the result of a proposal. If ctx is done first, it withdraws the proposal unless
// it is already in flight.
func (n *Node) await(ctx context.Context, w *waiter) (any, error) {
	r, err := receive(ctx, n, w.results)
	if err == nil {
		return r.Value, r.Err
	}
	if err == kv.ErrStopped {
		return nil, err
	}
	n.metrics.failed.Inc()
	withdrawn := false
	if err := n.runStep(context.Background(), func(c *Core) { withdrawn = c.Cancel(w.sequence) }); err != nil {
		return nil, err
	}
	n.writes.finish(w.sequence, Result{})
	if withdrawn && n.Status().Leader == 0 && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return nil, kv.ErrNoLeader
	}
	return nil, contextError(ctx.Err())
}

// contextError maps an expired deadline to kv.ErrTimeout. It returns a cancellation unchanged.
func contextError(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return kv.ErrTimeout
	}
	return err
}

// ReadIndex blocks until this member's state machine has applied everything that was committed, on
// any member, at the time of the call. A local read is then linearizable. Concurrent reads share
// one request to the leader. ReadIndex retries until ctx is done.
func (n *Node) ReadIndex(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return contextError(err)
	}
	if n.alone.Load() {
		return nil
	}
	results := make(chan Result, 1)
	w, err := n.read(time.Time{}, func(r Result) { results <- r })
	if err != nil {
		return err
	}
	n.combine()
	r, err := receive(ctx, n, results)
	if err == nil {
		return r.Err
	}
	n.reads.finish(w.sequence, Result{})
	if n.Status().Leader == 0 && errors.Is(err, context.DeadlineExceeded) {
		return kv.ErrNoLeader
	}
	return contextError(err)
}

// ReadIndexAsync is the asynchronous form of ReadIndex. It calls done
// exactly once: with nil when the state machine may be read, or with an error if the read was
// rejected or the timeout limit expired. The callbacks of one batch of reads run one after another
// on the same goroutine.
func (n *Node) ReadIndexAsync(limit time.Duration, done func(error)) {
	if n.alone.Load() {
		done(nil)
		return
	}
	if _, err := n.read(n.now().Add(limit), func(r Result) { done(r.Err) }); err != nil {
		done(err)
	}
}

func (n *Node) read(deadline time.Time, done func(Result)) (*waiter, error) {
	return n.reads.add(0, deadline, done, func(w *waiter) {
		n.steps.putRead(func(c *Core) error { c.Read(w.sequence); return nil })
	})
}

// waiters tracks pending requests by sequence number.
type waiters struct {
	mu       sync.Mutex // guards the rest
	waiting  map[uint64]*waiter
	last     uint64
	bytes    int
	maxCount int
	maxBytes int
	stopped  bool
}

type waiter struct {
	sequence uint64
	size     int
	deadline time.Time    // zero if the caller enforces its own timeout
	done     func(Result) // called once, without the lock
	results  chan Result  // receives the result from done, if a caller blocks in await
}

// add registers a request if the limits allow it. enqueue runs under the lock, so that sequence
// numbers are queued in ascending order.
func (ws *waiters) add(size int, deadline time.Time, done func(Result), enqueue func(*waiter)) (*waiter, error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.stopped {
		return nil, kv.ErrStopped
	}
	if len(ws.waiting) >= ws.maxCount || ws.bytes > 0 && ws.bytes+size > ws.maxBytes {
		return nil, kv.ErrTooManyRequests
	}
	ws.last++
	w := &waiter{sequence: ws.last, size: size, deadline: deadline, done: done}
	ws.waiting[w.sequence] = w
	ws.bytes += size
	enqueue(w)
	return w, nil
}

// finish completes a request, if it is still pending.
func (ws *waiters) finish(sequence uint64, r Result) {
	ws.mu.Lock()
	w, ok := ws.waiting[sequence]
	if ok {
		delete(ws.waiting, sequence)
		ws.bytes -= w.size
	}
	ws.mu.Unlock()
	if ok {
		w.done(r)
	}
}

// late returns the requests whose deadline has passed, oldest first.
func (ws *waiters) late(now time.Time) []uint64 {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	var late []uint64
	for sequence, w := range ws.waiting {
		if !w.deadline.IsZero() && now.After(w.deadline) {
			late = append(late, sequence)
		}
	}
	slices.Sort(late)
	return late
}

// stop fails all pending requests with kv.ErrStopped and rejects new ones.
func (ws *waiters) stop() {
	ws.mu.Lock()
	ws.stopped = true
	waiting := slices.Sorted(maps.Keys(ws.waiting))
	ws.mu.Unlock()
	for _, sequence := range waiting {
		ws.finish(sequence, Result{Err: kv.ErrStopped})
	}
}

func (ws *waiters) count() int {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.waiting)
}
