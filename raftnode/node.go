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

// Node is one member at work: the shell around a Core.
//
// The Core belongs to whoever has the turn. A goroutine that has something to tell it takes one and tells it then and there, or leaves that
// to the one that has it: to wake a goroutine costs more than the step. Run starts three loops. The clock tells the Core the time; the append
// loop writes the log, one sync for all that waits; the apply loop owns the state machine. None of them waits for another, so that the log is written
// while followers receive the same entries and the state machine applies earlier ones.
type Node struct {
	cfg     Config
	session uint64
	storage Storage
	metrics *metrics

	steps   *steps // whatever the Core must be told, in order
	appends *queue[*raftpb.Message]
	applies *queue[func() error] // work on the state machine, in order
	group   *errgroup.Group      // of Run; for streams and saves of snapshots
	running context.Context      // of Run's goroutines

	// These belong to the apply loop.
	saving     bool   // a snapshot is being written
	saved      uint64 // index of the last one
	savedBytes int64  // its size
	logged     int64  // bytes of the entries that were applied since

	turn   sync.Mutex // guards core, leader and live; see advance
	core   *Core
	leader Leadership // what OnLeader and the log were told
	live   bool       // the clock runs; before and after that, the Core takes no steps
	failed chan error // why it takes no more, for the clock

	status   atomic.Pointer[Status]
	alone    atomic.Bool   // see Core.Alone
	writes   waiters       // calls of Propose and ChangeMembers
	reads    waiters       // and of ReadIndex
	inbound  atomic.Int64  // bytes of raft messages in steps
	incoming chan struct{} // holds a token while a snapshot is received, until it is restored
	ended    chan struct{} // closed when nobody takes steps any more
}

// maxInboundBytes bounds received messages that the Core has not seen; more are dropped, which raft allows.
const maxInboundBytes = 256 << 20

// New brings the state machine in line with the log, restoring it from the newest snapshot file if it is behind, and starts nothing.
func New(cfg Config) (*Node, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, fmt.Errorf("configure member: %w", err)
	}
	n := &Node{
		cfg:      cfg,
		session:  newSession(),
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
	n.saved = core.Start // the log was trimmed for a snapshot of about there
	n.publishStatus()
	n.metrics = newMetrics(cfg.Registerer, n)
	return n, nil
}

func newSession() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:])
}

// Run takes part in the cluster until ctx ends, the member is removed or its storage fails. On a clean end it first hands
// leadership on.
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
	// The loops outlive ctx for as long as it takes to hand leadership on.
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
		defer end() // from now on nobody takes steps: who waits for one, as a call of another member may, must not keep the transport from ending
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

// errStopped ends the loops after ctx did.
var errStopped = errors.New("stopped")

// resign hands leadership on. That takes a few round trips, so it gives up after ten heartbeats.
func (n *Node) resign(ctx context.Context) {
	limit := 10 * time.Duration(n.cfg.HeartbeatTicks) * n.cfg.TickInterval
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := n.TransferLeadership(ctx, 0); err != nil && !errors.Is(err, ErrNotLeader) {
		n.cfg.Logger.Info("stops as leader: nobody took over", "member", hexid.ID(n.cfg.ID))
	}
}

// TransferLeadership hands leadership from this member to another voter, 0 being the one whose log is longest, and returns when this member
// has ceased to lead.
func (n *Node) TransferLeadership(ctx context.Context, to uint64) error {
	started := false
	if err := n.ask(ctx, func(c *Core) { started = c.Transfer(to) }); err != nil {
		return err
	}
	if !started {
		return ErrNotLeader
	}
	ticker := time.NewTicker(n.cfg.TickInterval)
	defer ticker.Stop()
	for {
		leading := false
		if err := n.ask(ctx, func(c *Core) { leading = c.leader.Leading }); err != nil {
			return err
		}
		if !leading {
			return nil
		}
		select {
		case <-ctx.Done():
			return contextError(ctx.Err())
		case <-n.ended:
			return kv.ErrStopped
		case <-ticker.C:
		}
	}
}

// Alone reports whether this member's state machine holds everything that was ever acknowledged, so that ReadIndex returns at once: the cluster has
// no other member.
func (n *Node) Alone() bool { return n.alone.Load() }

// Status describes the cluster as this member saw it at its last tick.
func (n *Node) Status() Status { return *n.status.Load() }

// Call asks another member's Config.Handler.
func (n *Node) Call(ctx context.Context, peer uint64, method string, payload []byte) ([]byte, error) {
	answer, err := n.cfg.Transport.Call(ctx, peer, method, payload)
	if err != nil && ctx.Err() != nil {
		return nil, contextError(ctx.Err())
	}
	return answer, err
}

// Entries returns entries that this member has in memory: from the one after an index up to another, which its state machine has applied. It stops early when
// they are larger than maxBytes. The error is raft.ErrCompacted if it does not keep the first one any more. The entries must not be changed.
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
		return nil, err // what ask was given may still run
	}
	return entries, missing
}

// View returns the state machine's present state, which the caller closes, and where it stands.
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

// ask has f look at the Core and waits for it.
func (n *Node) ask(ctx context.Context, f func(*Core)) error {
	done := make(chan struct{})
	n.tell(func(c *Core) error { f(c); close(done); return nil })
	select {
	case <-done:
		return nil
	case <-n.ended:
		return kv.ErrStopped
	case <-ctx.Done():
		return contextError(ctx.Err())
	}
}

// tell has the Core take a step: before it returns, unless another goroutine has the turn.
func (n *Node) tell(step func(*Core) error) {
	n.steps.put(step)
	n.advance()
}

// maxRounds is how often a goroutine sees to the steps of others before it lets the clock go on with them.
const maxRounds = 4

// advance takes the turn if there is something to do. If another goroutine has it, that one looks again after its turn, and finds what was put
// before this call.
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

// round tells the Core all that waits, and hands on what it wants done.
func (n *Node) round() (err error) {
	// Raft panics when it finds its own assumptions broken, for instance by a log that lost entries. The process may have other
	// parts that go on: only this member ends.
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
	n.alone.Store(n.core.Alone()) // before another member can learn anything
	n.dispatch(ready)
	n.steps.postpone(n.core.postpones())
	return nil
}

// clock tells the Core the time, and takes the turns for which others had none left.
func (n *Node) clock(ctx context.Context) error {
	n.setLive(true)
	defer n.setLive(false)
	ticker := time.NewTicker(n.cfg.TickInterval)
	defer ticker.Stop()
	nextSave, nextWeighing, nextExpiry := time.Now().Add(n.cfg.SnapshotInterval), time.Now(), time.Now()
	for {
		n.advance()
		select {
		case <-ctx.Done():
			return nil
		case err := <-n.failed:
			return err
		case now := <-ticker.C:
			n.steps.put(func(c *Core) error {
				c.Tick()
				n.publishStatus()
				return nil
			})
			if now.After(nextSave) {
				nextSave = now.Add(n.cfg.SnapshotInterval)
				n.applies.put(func() error { return n.save(1) })
			}
			if now.After(nextWeighing) {
				nextWeighing = now.Add(time.Second)
				n.applies.put(n.saveIfShrunk)
			}
			if now.After(nextExpiry) {
				nextExpiry = now.Add(expiryInterval)
				n.steps.put(func(*Core) error { n.expire(now); return nil })
			}
		case <-n.steps.wake:
		}
	}
}

func (n *Node) setLive(live bool) {
	n.turn.Lock()
	defer n.turn.Unlock()
	n.live = live
}

// expiryInterval is how late Submit may notice that time is up.
const expiryInterval = 200 * time.Millisecond

func (n *Node) dispatch(ready Ready) {
	n.cfg.Transport.Send(ready.Messages)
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
		n.group.Go(func() error { // who waited may read at length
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

// urgent reports whether anybody waits for an append. A new commit index alone goes to disk with the next entries.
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

// appendLoop makes the log durable: everything that waits by one sync. Before, it lets the Core make an entry of the proposals that have come.
func (n *Node) appendLoop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.appends.wake:
		}
		if n.steps.proposed.Load() {
			n.tell(func(*Core) error { return nil })
		}
		appends := n.appends.take()
		if len(appends) == 0 {
			continue
		}
		if err := n.storage.Append(appends); err != nil {
			return err // the responses are never sent: nothing of this was acknowledged
		}
		for _, m := range appends {
			n.cfg.Transport.Send(ResponsesToPeers(m, n.cfg.ID))
			if meta := m.GetSnapshot().GetMetadata(); meta.GetIndex() != 0 {
				n.applies.put(func() error { return n.restore(meta) }) // before raft hears that it may apply what follows
			}
		}
		n.tell(func(c *Core) error {
			for _, m := range appends {
				c.Appended(m)
			}
			return nil
		})
	}
}

// applyLoop owns the state machine.
func (n *Node) applyLoop(ctx context.Context) error {
	for {
		work, ok := n.applies.wait(ctx)
		if !ok {
			return nil
		}
		for _, f := range work {
			if ctx.Err() != nil {
				return nil
			}
			if err := f(); err != nil {
				return err
			}
		}
	}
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
	// ErrNotLeader: only the leader can do this.
	ErrNotLeader = errors.New("this member does not lead")
	// ErrTooLarge: the command exceeds Config.MaxCommandBytes.
	ErrTooLarge = errors.New("request is too large")
)

// handler is the Node as other members see it.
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
				continue // comes with its data by ReceiveSnapshot only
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
