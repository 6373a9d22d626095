package raftnode

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/hexid"
)

// Node is one running raft member: the I/O shell around a Core.
//
// Access to the Core is serialized by flat combining (see the package comment): the goroutine that
// holds the mutex combiner runs the queued steps of all goroutines.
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

	combiner sync.Mutex // guards core, leader and live; see combine
	core     *Core
	leader   Leadership // as last logged and reported to OnLeader
	live     bool       // the clock loop is running; steps run only while this is set
	failed   chan error // passes a step's fatal error to the clock loop

	// Guarded by combiner.
	diskLogged time.Time // when a fault of the disk was last logged
	diskWarned bool      // its end has not been logged yet

	status   atomic.Pointer[Status]
	alone    atomic.Bool   // see Core.Alone
	writes   waiters       // pending writes and membership changes
	reads    waiters       // pending linearizable reads
	inbound  atomic.Int64  // bytes of raft messages queued in steps
	incoming chan struct{} // semaphore, held from receiving a snapshot until it is restored
	ended    chan struct{} // closed when no more steps will run
}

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
	core.TickInterval, core.HeartbeatTicks, core.ElectionTicks = cfg.TickInterval, cfg.HeartbeatTicks, cfg.ElectionTicks
	core.MaxBatchBytes, core.MaxLogBytes, core.SpareCommands = cfg.MaxBatchBytes, cfg.MaxLogBytes, cfg.SpareCommands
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
		return fmt.Errorf("run the peer transport: %w", err)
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
			n.transferOnShutdown(running)
			return errStopped
		case <-running.Done():
			return nil
		}
	})
	err := group.Wait()
	if errors.Is(err, errStopped) {
		return nil
	}
	n.cfg.Logger.Error("raft: member stopped", "member", hexid.ID(n.cfg.ID), "err", err)
	return err
}

// errStopped stops the loops after ctx is cancelled.
var errStopped = errors.New("stopped")

// transferOnShutdown transfers leadership before shutdown. A transfer takes a few round trips, so
// it times out after ten heartbeat intervals.
func (n *Node) transferOnShutdown(ctx context.Context) {
	limit := 10 * time.Duration(n.cfg.HeartbeatTicks) * n.cfg.TickInterval
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := n.TransferLeadership(ctx, 0); err != nil && !errors.Is(err, ErrNotLeader) {
		n.cfg.Logger.Info("raft: leadership transfer before shutdown failed", "member", hexid.ID(n.cfg.ID))
	}
}

// TransferLeadership transfers leadership from this member to another voter, and returns when this
// member is no longer the leader. If to is 0, it picks the active voter with the longest log.
func (n *Node) TransferLeadership(ctx context.Context, to uint64) error {
	started := false
	if err := n.runStep(ctx, func(c *Core) { started = c.Transfer(to) }); err != nil {
		return err
	}
	if !started {
		return ErrNotLeader
	}
	for {
		leading := false
		if err := n.runStep(ctx, func(c *Core) { leading = c.leader.Leading }); err != nil {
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
	response, err := n.network.Call(ctx, peer, method, payload)
	if err != nil && ctx.Err() != nil {
		return nil, contextError(ctx.Err())
	}
	return response, err
}

// Entries returns the entries in (after, upTo] from the in-memory log. The state machine must have
// applied upTo. It returns fewer entries if they exceed maxBytes, and raft.ErrCompacted if the
// first one is no longer in memory. The caller must not modify the entries.
func (n *Node) Entries(ctx context.Context, after, upTo, maxBytes uint64) ([]*raftpb.Entry, error) {
	var entries []*raftpb.Entry
	var missing error
	err := n.runStep(ctx, func(c *Core) {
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
