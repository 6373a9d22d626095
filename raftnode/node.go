package raftnode

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/raftnode/transport"
)

// Node is one running raft member: the I/O shell around a Core.
//
// Access to the Core is serialized by flat combining (see the package comment): the goroutine that
// holds the mutex turn is the combiner and runs the queued steps of all goroutines.
//
// Run starts three loops. The clock loop ticks the Core, the append loop writes the log with one
// fsync per batch, and the apply loop owns the state machine. No loop waits for another, so the log
// is written while followers receive the same entries and the state machine applies earlier ones.
type Node struct {
	cfg     Config
	session uint64
	storage Storage
	metrics *metrics
	network network
	sim     Environment // nil in production; see blocking.go

	steps   *steps // inputs for the Core, in order
	appends *queue[*raftpb.Message]
	applies *queue[func() error] // work on the state machine, in order
	group   *errgroup.Group      // Run's group; also runs snapshot sends and saves
	running context.Context      // the context of Run's goroutines

	// Owned by the apply loop.
	saving     bool   // a snapshot is being written
	saved      uint64 // index of the last snapshot
	savedBytes int64  // its size
	logged     int64  // bytes of entries applied since that snapshot

	turn   sync.Mutex // the combiner lock; guards core, leader and live; see advance
	core   *Core
	leader Leadership // as last logged and reported to OnLeader
	live   bool       // the clock loop is running; steps run only while this is set
	failed chan error // passes a step's fatal error to the clock loop

	status   atomic.Pointer[Status]
	alone    atomic.Bool   // see Core.Alone
	writes   waiters       // pending writes and membership changes
	reads    waiters       // pending linearizable reads
	inbound  atomic.Int64  // bytes of raft messages queued in steps
	incoming chan struct{} // semaphore, held from receiving a snapshot until it is restored
	ended    chan struct{} // closed when no more steps will run
}

// maxInboundBytes bounds the received messages that the Core has not yet processed. Further
// messages are dropped, which raft tolerates.
const maxInboundBytes = 256 << 20

// New recovers a Node. If the state machine is behind the start of the log, New restores it from
// the newest snapshot file. It starts no goroutines.
func New(cfg Config) (*Node, error) {
	if cfg.Transport == nil {
		return nil, errors.New("configure member: Transport is required")
	}
	return newNode(cfg, cfg.Transport)
}

func newNode(cfg Config, network network) (*Node, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, fmt.Errorf("configure member: %w", err)
	}
	n := &Node{
		cfg:      cfg,
		session:  newSession(),
		network:  network,
		storage:  Storage{Log: cfg.Log, StateMachine: cfg.StateMachine, Snapshots: cfg.Snapshots},
		steps:    newSteps(),
		appends:  newQueue[*raftpb.Message](),
		applies:  newQueue[func() error](),
		writes:   waiters{waiting: make(map[uint64]*waiter), maxCount: cfg.MaxPending, maxBytes: cfg.MaxPendingBytes},
		reads:    waiters{waiting: make(map[uint64]*waiter), maxCount: cfg.MaxPending},
		failed:   make(chan error, 1),
		incoming: make(chan struct{}, 1),
		ended:    make(chan struct{}),
	}
	core, err := n.storage.Recover(cfg.Recovered)
	if err != nil {
		return nil, err
	}
	core.ID, core.Session, core.Logger = cfg.ID, n.session, cfg.Logger
	core.HeartbeatTicks, core.ElectionTicks = cfg.HeartbeatTicks, cfg.ElectionTicks
	core.MaxBatchBytes, core.MaxLogBytes = cfg.MaxBatchBytes, cfg.MaxLogBytes
	if n.core, err = NewCore(core); err != nil {
		return nil, fmt.Errorf("start raft: %w", err)
	}
	n.saved = core.Start // the log was trimmed for a snapshot near this index
	n.publishStatus()
	n.metrics = newMetrics(cfg.Registerer, n)
	return n, nil
}

func newSession() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// Run participates in the cluster until ctx is cancelled, the member is removed or its storage
// fails. On a graceful shutdown it first transfers leadership.
func (n *Node) Run(ctx context.Context) error {
	defer n.reads.stop()
	defer n.writes.stop()
	end := sync.OnceFunc(func() { close(n.ended) })
	defer end()
	if n.cfg.Confirm != nil {
		if err := n.cfg.Confirm(ctx); err != nil {
			return err
		}
	}
	// The loops outlive ctx until the leadership transfer is over.
	running, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	group, running := errgroup.WithContext(running)
	n.group, n.running = group, running
	group.Go(func() error {
		err := n.cfg.Transport.Run(running, handler{n})
		if running.Err() != nil {
			return nil
		}
		return fmt.Errorf("talk with the other members: %w", err)
	})
	group.Go(func() error {
		defer end() // unblocks peer RPCs that wait for a step, so that the transport can stop
		return n.clock(running)
	})
	group.Go(func() error { return n.appendLoop(running) })
	group.Go(func() error { return n.applyLoop(running) })
	group.Go(func() error {
		select {
		case <-ctx.Done():
			n.resign(running)
			return errStopped
		case <-running.Done():
			return nil
		}
	})
	err := group.Wait()
	if errors.Is(err, errStopped) {
		return nil
	}
	n.cfg.Logger.Error("member stops", "member", hexid.ID(n.cfg.ID), "err", err)
	return err
}

// errStopped stops the loops after ctx is cancelled.
var errStopped = errors.New("stopped")

// resign transfers leadership before shutdown. A transfer takes a few round trips, so it times out
// after ten heartbeat intervals.
func (n *Node) resign(ctx context.Context) {
	limit := 10 * time.Duration(n.cfg.HeartbeatTicks) * n.cfg.TickInterval
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := n.TransferLeadership(ctx, 0); err != nil && !errors.Is(err, ErrNotLeader) {
		n.cfg.Logger.Info("stops as leader: nobody took over", "member", hexid.ID(n.cfg.ID))
	}
}

// TransferLeadership transfers leadership from this member to another voter, and returns when this
// member is no longer the leader. If to is 0, it picks the active voter with the longest log.
func (n *Node) TransferLeadership(ctx context.Context, to uint64) error {
	started := false
	if err := n.ask(ctx, func(c *Core) { started = c.Transfer(to) }); err != nil {
		return err
	}
	if !started {
		return ErrNotLeader
	}
	for {
		leading := false
		if err := n.ask(ctx, func(c *Core) { leading = c.leader.Leading }); err != nil {
			return err
		}
		if !leading {
			return nil
		}
		if err := n.sleep(ctx, n.cfg.TickInterval); err != nil {
			return contextError(err)
		}
	}
}

// Alone reports whether this is a single-member cluster whose state machine contains every
// acknowledged write. ReadIndex then returns immediately.
func (n *Node) Alone() bool { return n.alone.Load() }

// Status returns this member's view of the cluster as of its last tick or leader change.
func (n *Node) Status() Status { return *n.status.Load() }

// Call makes an RPC to another member's Config.Handler.
func (n *Node) Call(ctx context.Context, peer uint64, method string, payload []byte) ([]byte, error) {
	answer, err := n.network.Call(ctx, peer, method, payload)
	if err != nil && ctx.Err() != nil {
		return nil, contextError(ctx.Err())
	}
	return answer, err
}

// Entries returns the entries in (after, upTo] from the in-memory log. The state machine must have
// applied upTo. It returns fewer entries if they exceed maxBytes, and raft.ErrCompacted if the
// first one is no longer in memory. The caller must not modify the entries.
func (n *Node) Entries(ctx context.Context, after, upTo, maxBytes uint64) ([]*raftpb.Entry, error) {
	var entries []*raftpb.Entry
	var missing error
	err := n.ask(ctx, func(c *Core) {
		c.read = after
		if upTo = min(upTo, c.log.last()); upTo > after {
			entries, missing = c.log.Entries(after+1, upTo+1, maxBytes)
		}
	})
	if err != nil {
		return nil, err // the closure may still run, so its results must not be read
	}
	return entries, missing
}

// View returns a point-in-time view of the state machine and its position in the log. The caller
// must close the view.
func (n *Node) View(ctx context.Context) (SnapshotMeta, View, error) {
	type result struct {
		meta SnapshotMeta
		view View
		err  error
	}
	done := make(chan result)
	n.applies.put(func() error {
		r := result{}
		r.meta, r.view, r.err = n.storage.View()
		select {
		case done <- r:
			return r.err
		case <-ctx.Done():
		case <-n.running.Done():
		}
		if r.view != nil {
			return errors.Join(r.err, r.view.Close())
		}
		return r.err
	})
	select {
	case r := <-done:
		return r.meta, r.view, r.err
	case <-n.ended:
		return SnapshotMeta{}, nil, kv.ErrStopped
	case <-ctx.Done():
		return SnapshotMeta{}, nil, contextError(ctx.Err())
	}
}

// ask runs f as a step and waits until it has run. After an error, f may still run.
func (n *Node) ask(ctx context.Context, f func(*Core)) error {
	done := make(chan struct{}, 1)
	n.tell(func(c *Core) error { f(c); done <- struct{}{}; return nil })
	_, err := receive(ctx, n, done)
	return contextError(err)
}

// tell queues a step and tries to become the combiner. The step normally runs before tell returns,
// unless another goroutine is the combiner.
func (n *Node) tell(step func(*Core) error) {
	n.steps.put(step)
	n.advance()
}

// maxRounds is the number of combining passes that a goroutine makes before it hands the remaining
// steps to the clock loop. It keeps one caller from serving the others indefinitely.
const maxRounds = 4

// advance becomes the combiner if there are urgent steps and the lock is free.
//
// No step is left behind when TryLock fails. The caller queued its step before trying the lock, and
// the combiner checks the queue again after unlocking, so the combiner sees that step.
func (n *Node) advance() {
	for rounds := 0; n.steps.pressing(); rounds++ {
		if rounds == maxRounds {
			n.steps.notify()
			return
		}
		if !n.turn.TryLock() {
			return
		}
		live := n.live
		if live {
			if err := n.round(); err != nil {
				n.live = false
				n.failed <- err
			}
		}
		n.turn.Unlock()
		if !live {
			return
		}
	}
}

// round is one combining pass: it runs all queued steps and dispatches the resulting Ready. The
// caller holds turn.
func (n *Node) round() (err error) {
	// Raft panics when one of its invariants is violated, for example by a log that lost entries.
	// Stop only this member, because the process may be running other components.
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("raft refuses to go on: %v\n%s", r, debug.Stack())
		}
	}()
	steps := n.steps.take()
	for _, step := range steps {
		if err := step(n.core); err != nil {
			return err
		}
	}
	n.steps.reuse(steps)
	ready := n.core.Ready()
	n.alone.Store(n.core.Alone()) // before dispatch, so before any peer hears of this pass
	n.dispatch(ready)
	n.steps.postpone(n.core.postpones())
	return nil
}

// clock ticks the Core, schedules snapshots and request timeouts, and acts as the combiner when
// another goroutine has reached maxRounds.
func (n *Node) clock(ctx context.Context) error {
	n.setLive(true)
	defer n.setLive(false)
	ticker := time.NewTicker(n.cfg.TickInterval)
	defer ticker.Stop()
	timers := n.newTimers()
	for {
		n.advance()
		select {
		case <-ctx.Done():
			return nil
		case err := <-n.failed:
			return err
		case now := <-ticker.C:
			n.tick(now, &timers)
		case <-n.steps.wake:
		}
	}
}

// timers holds the times at which the clock loop's periodic work is due.
type timers struct{ save, shrinkCheck, expiry time.Time }

func (n *Node) newTimers() timers { return timers{save: n.now().Add(n.cfg.SnapshotInterval)} }

// tick queues a tick for the Core, and the periodic work that is due.
func (n *Node) tick(now time.Time, due *timers) {
	n.steps.put(func(c *Core) error {
		c.Tick()
		n.publishStatus()
		return nil
	})
	if now.After(due.save) {
		due.save = now.Add(n.cfg.SnapshotInterval)
		n.applies.put(func() error { return n.save(1) })
	}
	if now.After(due.shrinkCheck) {
		due.shrinkCheck = now.Add(time.Second)
		n.applies.put(n.saveIfShrunk)
	}
	if now.After(due.expiry) {
		due.expiry = now.Add(expiryInterval)
		n.steps.put(func(*Core) error { n.expire(now); return nil })
	}
}

func (n *Node) setLive(live bool) {
	n.turn.Lock()
	defer n.turn.Unlock()
	n.live = live
}

// expiryInterval is how often the deadlines of Submit and Await are checked, and therefore how late
// a timeout may be reported.
const expiryInterval = 200 * time.Millisecond

func (n *Node) dispatch(ready Ready) {
	n.network.Send(ready.Messages)
	if slices.ContainsFunc(ready.Appends, urgent) {
		n.appends.put(ready.Appends...)
	} else {
		n.appends.add(ready.Appends...)
	}
	for _, m := range ready.Applies {
		n.applies.put(func() error { return n.apply(m) })
	}
	for _, m := range ready.Snapshots {
		n.applies.put(func() error { return n.sendSnapshot(m) })
	}
	if reads := ready.Reads; len(reads) > 0 {
		n.spawn(func() error { // the callbacks may do slow reads, so keep them off the combiner
			n.cfg.Together(func() {
				for _, sequence := range reads {
					n.reads.finish(sequence, Result{})
				}
			})
			return nil
		})
	}
	for _, sequence := range ready.Lost {
		n.writes.finish(sequence, Result{Err: kv.ErrTimeout})
	}
	for _, sequence := range ready.Void {
		n.writes.finish(sequence, Result{Err: ErrNotLeader})
	}
	if l := ready.Leadership; l != nil {
		n.changeLeader(*l)
	}
}

// urgent reports whether anything waits for an append. An append that only advances the commit
// index is written with the next entries.
func urgent(m *raftpb.Message) bool {
	return len(m.GetEntries()) > 0 || len(m.GetResponses()) > 0 || m.GetSnapshot() != nil
}

func (n *Node) changeLeader(l Leadership) {
	n.publishStatus()
	before := n.leader
	n.leader = l
	if l.Leader != before.Leader {
		n.cfg.Logger.Info("leader changed", "member", hexid.ID(n.cfg.ID), "leader", hexid.ID(l.Leader), "term", l.Term)
		if l.Leader != 0 {
			n.metrics.leaderChanges.Inc()
		}
	}
	if n.cfg.OnLeader != nil && (l.Leading != before.Leading || l.Leading && l.Term != before.Term) {
		n.cfg.OnLeader(l.Leading, l.Term)
	}
}

func (n *Node) publishStatus() {
	s := n.core.Status()
	n.status.Store(&s)
}

// appendLoop writes all queued appends to the log with one fsync (group commit). It first runs a
// combining pass, so that the proposals that have arrived become an entry of the same write.
func (n *Node) appendLoop(ctx context.Context) error {
	var responses []*raftpb.Message
	for n.awaitWork(ctx, n.appends.wake) {
		if n.steps.proposed.Load() {
			n.tell(func(*Core) error { return nil })
		}
		appends := n.appends.take()
		if len(appends) == 0 {
			continue
		}
		if err := n.storage.Append(appends); err != nil {
			return err // the responses are never sent, so none of these appends is acknowledged
		}
		for _, m := range appends {
			responses = appendResponses(responses[:0], m, n.cfg.ID)
			n.network.Send(responses)
			if meta := m.GetSnapshot().GetMetadata(); meta.GetIndex() != 0 {
				n.applies.put(func() error { return n.restore(meta) }) // queued ahead of the entries that follow
			}
		}
		n.tell(func(c *Core) error {
			for _, m := range appends {
				c.Appended(m)
			}
			return nil
		})
	}
	return nil
}

// applyLoop owns the state machine.
func (n *Node) applyLoop(ctx context.Context) error {
	for n.awaitWork(ctx, n.applies.wake) {
		for _, f := range n.applies.take() {
			if ctx.Err() != nil {
				return nil
			}
			if err := f(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *Node) apply(m *raftpb.Message) error {
	results, err := n.storage.Apply(m.GetEntries(), n.session, nil)
	if err != nil {
		return err
	}
	if len(results) > 0 {
		n.cfg.Together(func() {
			for _, r := range results {
				n.writes.finish(r.Sequence, r)
			}
		})
	}
	for _, e := range m.GetEntries() {
		n.logged += entryBytes(e)
	}
	n.tell(func(c *Core) error { return c.Applied(m) })
	if !isMember(n.storage.applied.ConfState, n.cfg.ID) {
		return ErrRemoved
	}
	return n.save(n.cfg.SnapshotEntries)
}

var (
	// ErrNotLeader means that the operation requires this member to be the leader.
	ErrNotLeader = errors.New("this member does not lead")
	// ErrTooLarge means that the command exceeds Config.MaxCommandBytes.
	ErrTooLarge = errors.New("request is too large")
)

// handler adapts a Node to transport.Handler, which receives from the other members.
type handler struct{ *Node }

var _ transport.Handler = handler{}

func (h handler) Receive(messages []*raftpb.Message) {
	size, proposals := int64(0), true
	for _, m := range messages {
		proposals = proposals && m.GetType() == raftpb.MsgProp
		size += entryOverhead
		for _, e := range m.GetEntries() {
			size += entryBytes(e)
		}
	}
	if h.inbound.Add(size) > maxInboundBytes {
		h.inbound.Add(-size)
		return
	}
	step := func(c *Core) error {
		h.inbound.Add(-size)
		for _, m := range messages {
			if m.GetType() == raftpb.MsgSnap {
				continue // accepted only together with its data, through ReceiveSnapshot
			}
			err := c.Step(m)
			if errors.Is(err, ErrLost) {
				return err
			}
			if err != nil {
				h.cfg.Logger.Warn("ignored a message", "member", hexid.ID(h.cfg.ID), "err", err)
			}
		}
		return nil
	}
	if proposals {
		h.steps.putWrite(step)
		h.Flush()
	} else {
		h.tell(step)
	}
}

func (h handler) Answer(from uint64, method string, payload []byte) ([]byte, error) {
	if h.cfg.Handler == nil {
		return nil, fmt.Errorf("no such method: %s", method)
	}
	return h.cfg.Handler(from, method, payload)
}

func (h handler) Disconnected(peer uint64) {
	h.tell(func(c *Core) error { c.Disconnected(peer); return nil })
}

func (h handler) Removed() {
	h.tell(func(*Core) error { return ErrRemoved })
}
