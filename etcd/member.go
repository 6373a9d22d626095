package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/internal/datadir"
	"github.com/xebec-io/xebec/etcd/internal/expiry"
	"github.com/xebec-io/xebec/etcd/internal/follow"
	"github.com/xebec-io/xebec/etcd/internal/quota"
	"github.com/xebec-io/xebec/etcd/switchboard"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/raftnode/transport"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/wal"
)

// Member is one member of a store cluster. Its methods are safe for concurrent use. Those that need
// the cluster block until Run has started, and return kv.ErrStopped after it has ended.
type Member struct {
	cfg Config
	id  datadir.Identity

	limitedLog *loglimit.Logger // for warnings that repeat

	lock      io.Closer // of the data directory
	dir       datadir.Dir
	log       *wal.Log
	store     *store.Store
	snapshots *snapshot.Dir

	ports     *switchboard.Board
	peers     peers
	node      raft
	asyncRaft asyncRaft                   // node's asynchronous API
	drive     func(context.Context) error // runs node
	history   history                     // node's log, for backups; nil in the simulator
	leases    *expiry.Tracker
	renewals  renewals
	access    *access
	alarms    *alarms
	space     *quota.Space
	fullDisk  fullDisk
	marks     *marks
	metrics   *metrics
	follower  *follow.Follower

	leaderCalls leaderCalls
	batcher     atomic.Pointer[func(func())] // see SetResponseBatcher
	registered  registrations                // the metrics of everything that openState opens

	changing sync.Mutex      // held while this member, as leader, changes the membership
	raising  chan struct{}   // semaphore, held while this member raises an alarm
	disputed bool            // owned by compareMarks: it raised an alarm for a mismatch without a majority
	running  context.Context // cancelled when Run returns or Close is called
	stop     context.CancelCauseFunc
}

// Open opens or creates the data directory. A joining member fetches the membership from its peers,
// and retries until ctx is done.
func Open(ctx context.Context, cfg Config) (*Member, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, fmt.Errorf("configure member: %w", err)
	}
	m := newMember(cfg)
	if err := m.open(ctx); err != nil {
		return nil, fmt.Errorf("open member %s: %w", cfg.Name, errors.Join(err, m.Close()))
	}
	return m, nil
}

func newMember(cfg Config) *Member {
	m := &Member{cfg: cfg, limitedLog: loglimit.New(cfg.Logger), marks: newMarks(), raising: make(chan struct{}, 1)}
	m.renewals.wake, m.renewals.queued = make(chan struct{}, 1), make(chan struct{}, 1)
	if cfg.Registerer != nil {
		m.registered.Registerer = cfg.Registerer
		m.cfg.Registerer = &m.registered
	}
	m.running, m.stop = context.WithCancelCause(context.Background())
	return m
}

// assemble creates the components that depend on the store, and returns raft's state machine.
func (m *Member) assemble() (*machine, error) {
	cfg := &m.cfg
	m.leases = expiry.New(m.store, cfg.Clock.Now)
	m.alarms = newAlarms(m.store)
	m.follower = m.newFollower()
	m.space = quota.New(m.store, cfg.FS, cmp.Or(m.dir.Path, cfg.DataDir), cfg.QuotaBytes, int64(cfg.MaxRequestBytes))
	var err error
	if m.access, err = newAccess(cfg, m.store); err != nil {
		return nil, err
	}
	if m.metrics, err = newMetrics(m, cfg.Registerer); err != nil {
		return nil, err
	}
	return &machine{
		Store: m.store, access: m.access, alarms: m.alarms, leases: m.leases, marks: m.marks, metrics: m.metrics,
		membersChanged: m.membersChanged,
	}, nil
}

func (m *Member) open(ctx context.Context) error {
	cfg := &m.cfg
	var err error
	if m.lock, err = datadir.Lock(cfg.FS, cfg.DataDir); err != nil {
		return err
	}
	m.dir, m.id, err = openDataDir(ctx, cfg)
	if errors.Is(err, datadir.ErrNoIdentity) {
		err = m.repair(ctx, err, m.knownPeersOnDisk())
	}
	if err != nil {
		return err
	}
	for repairs := 0; ; repairs++ {
		damage := m.openState()
		if damage == nil {
			break
		}
		known := m.knownPeers()
		if err := m.closeState(); err != nil || repairs == maxRepairs {
			return errors.Join(damage, err)
		}
		m.log, m.store = nil, nil
		if err := m.repair(ctx, damage, known); err != nil {
			return err
		}
	}
	if err := m.dir.RemoveDamaged(); err != nil {
		return fmt.Errorf("remove damaged data after a repair: %w", err)
	}
	if err := m.setSource(); err != nil {
		return err
	}
	m.introduce()
	cfg.Logger.Info("store: opened member", "name", cfg.Name, "member", hexid.ID(m.id.Member), "cluster", hexid.ID(m.id.Cluster),
		"index", m.store.Applied(), "revision", m.store.Revision())
	return nil
}

// openState opens and checks the store, the log and the snapshots, and creates the raft node from
// them. After an error the caller must call closeState.
func (m *Member) openState() error {
	cfg := &m.cfg
	if err := m.dir.CheckNotMarked(m.dir.Store(), store.ErrDamaged); err != nil {
		return err
	}
	files := m.openReserve()
	var err error
	m.store, err = store.Open(store.Config{
		FS: files, Dir: m.dir.Store(), CacheBytes: cfg.CacheBytes, Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	if err != nil {
		return err
	}
	log, recovered, err := wal.Open(wal.Config{FS: files, Dir: m.dir.WAL(), Logger: cfg.Logger, Registerer: cfg.Registerer})
	if err != nil {
		return err
	}
	m.log = log
	// A founding member has a log and a store from the moment its directory is renamed into place.
	// Without them it would not know how it has voted.
	if first := len(m.id.Members) == 0; first && recovered.Start == 0 && len(recovered.Entries) == 0 && m.store.Applied() == 0 {
		return fmt.Errorf("%w: %s has an identity, but no log and no store", raftnode.ErrLost, m.dir.Path)
	}
	m.snapshots, err = snapshot.OpenDir(snapshot.Config{FS: cfg.FS, Dir: m.dir.Snapshots(), Keep: cfg.SnapshotKeep, Logger: cfg.Logger})
	if err != nil {
		return err
	}

	m.ports = cfg.peerPorts()
	transport, err := transport.New(transport.Config{
		ID: m.id.Member, ClusterID: m.id.Cluster, Addresses: cfg.PeerURLs,
		Listener: m.ports.Other(), ClientTLS: cfg.PeerClientTLS, RootCAs: cfg.PeerRootCAs,
		KeepaliveTimeout: max(transport.DefaultKeepaliveTimeout, 2*cfg.electionTimeout()),
		Logger:           cfg.Logger, Registerer: cfg.Registerer,
	})
	if err != nil {
		return err
	}
	m.peers = transport
	machine, err := m.assemble()
	if err != nil {
		return err
	}
	node, err := raftnode.New(raftnode.Config{
		ID: m.id.Member, ClusterID: m.id.Cluster,
		Log: log,
		Recovered: raftnode.Recovered{
			HardState: recovered.HardState, Entries: recovered.Entries, Start: recovered.Start, StartTerm: recovered.StartTerm,
		},
		StateMachine:   machine,
		Snapshots:      &Snapshots{Dir: m.snapshots, Cluster: m.id.Cluster, Clock: cfg.Clock},
		Transport:      transport,
		Handler:        m.answer,
		OnLeaderChange: m.leaderCalls.interrupt,
		Confirm:        m.confirmNew,
		Together:       m.batchResponses,
		StateBytes:     m.store.SnapshotBytes,
		SpareCommands:  cfg.CatchUpCommands,
		TickInterval:   cfg.TickInterval, HeartbeatTicks: cfg.HeartbeatTicks, ElectionTicks: cfg.ElectionTicks,
		SnapshotEntries: cfg.SnapshotEntries, SnapshotInterval: cfg.SnapshotInterval, MaxCommandBytes: cfg.maxCommandBytes(),
		Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	if err != nil {
		return err
	}
	m.node, m.asyncRaft, m.drive, m.history = node, node, node.Run, node
	// This check comes last because the repair needs the store's list of members to find peers with
	// intact data.
	return m.dir.CheckNotMarked(m.dir.Path, errMarkedCorrupt)
}

// closeState closes what openState opened.
func (m *Member) closeState() error {
	m.registered.unregister()
	var errs []error
	if m.log != nil {
		errs = append(errs, m.log.Close())
	}
	if m.store != nil {
		errs = append(errs, m.store.Close())
	}
	return errors.Join(errs...)
}

// Close releases the files and the peer listeners. Call it after Run has returned.
func (m *Member) Close() error {
	m.stop(kv.ErrStopped)
	var errs []error
	for _, l := range slices.Concat(m.cfg.PeerListeners, m.cfg.PlainPeerListeners) {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	errs = append(errs, m.closeState())
	if m.lock != nil {
		errs = append(errs, m.lock.Close())
	}
	return errors.Join(errs...)
}

// Run participates in the cluster until ctx is cancelled. A leader transfers leadership before it
// returns. An error means that this member cannot continue: its disk failed, it was removed, or its
// data has diverged from the others.
func (m *Member) Run(ctx context.Context) error {
	defer m.stop(kv.ErrStopped)
	group, ctx := errgroup.WithContext(ctx)

	// The peer ports stay open until raft has stopped, because the leadership transfer happens
	// after ctx is cancelled.
	ports, closePorts := context.WithCancel(context.WithoutCancel(ctx))
	group.Go(func() error { return m.ports.Run(ports) })
	group.Go(func() error { return m.serveHTTP(ports) })
	group.Go(func() error {
		defer closePorts()
		return m.drive(ctx)
	})

	group.Go(func() error { return m.watchDisk(ctx) })
	group.Go(func() error { return m.watchSpace(ctx) })
	group.Go(func() error { return m.expireLeases(ctx) })
	group.Go(func() error { return m.renewLoop(ctx) })
	group.Go(func() error { return m.compareMarks(ctx) })
	group.Go(func() error { return m.autoCompact(ctx) })
	group.Go(func() error { return m.publish(ctx) })
	group.Go(func() error { return m.runAutopilot(ctx) })
	group.Go(func() error { return m.regainVote(ctx) })
	group.Go(func() error { return m.checkSnapshots(ctx) })
	group.Go(func() error { return m.reportLeaderless(ctx) })
	group.Go(func() error { m.follower.Run(ctx); return nil })
	err := group.Wait()
	return errors.Join(err, m.markCorrupt(err))
}

// watchDisk stops the member if its store fails in the background.
func (m *Member) watchDisk(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-m.store.Failed():
		return fmt.Errorf("the store failed: %w", m.store.Err())
	}
}

// ID returns the member's ID.
func (m *Member) ID() uint64 { return m.id.Member }

// ClusterID returns the cluster's ID.
func (m *Member) ClusterID() uint64 { return m.id.Cluster }

// MaxRequestBytes is the largest transaction that is accepted.
func (m *Member) MaxRequestBytes() int { return m.cfg.MaxRequestBytes }

// ElectionTimeout is how long a member waits without a leader before it campaigns.
func (m *Member) ElectionTimeout() time.Duration { return m.cfg.electionTimeout() }

// withTimeout applies the member's request timeout. An earlier deadline of ctx still holds.
func (m *Member) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return m.cfg.Clock.WithTimeout(ctx, m.cfg.requestTimeout())
}

// MoveLeader transfers leadership from this member, which must be the leader, to another.
func (m *Member) MoveLeader(ctx context.Context, to uint64) error {
	if m.node.Status().Leader != m.id.Member {
		return ErrNotLeader
	}
	members := m.Members()
	if target := members.Find(to); target == nil || target.Learner || m.node.Status().Peers[to].Stalled {
		return ErrBadTransferee
	}
	if to == m.id.Member {
		return nil
	}
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	if err := m.node.TransferLeadership(ctx, to); err != nil {
		if errors.Is(err, raftnode.ErrNotLeader) {
			return ErrNotLeader
		}
		return err
	}
	return nil
}

// Status is a member's report of its own state.
type Status struct {
	raftnode.Status
	Learner         bool
	Revision        kv.Revision
	Size, SizeInUse int64 // bytes of the store on disk
	Quota           int64 // the size limit for the data; 0 if unknown
}

// Status returns the member's current status.
func (m *Member) Status() Status {
	s := Status{Status: m.node.Status(), Learner: m.Learner(), Revision: m.Revision(), Quota: m.space.Limit()}
	s.Size, s.SizeInUse = m.store.Size()
	return s
}

// Leadership returns the raft status, including the leader and the term. It is cheap.
func (m *Member) Leadership() raftnode.Status { return m.node.Status() }

// CheckDisk returns an error while this member's disk is stalled or much slower than its peers'.
// It is cheap and does not touch the disk.
func (m *Member) CheckDisk() error { return m.node.Status().Disk.Err() }

// catchUpRounds is the number of election timeouts for which clients wait for a state machine that
// lags, as it does after a restart.
const catchUpRounds = 5

// LeftBehind reports whether this member cannot apply entries while a quorum of others can, so that
// its clients should move. A member whose syncs take less than an election timeout still serves them.
func (m *Member) LeftBehind() bool {
	disk, limit := m.node.Status().Disk, m.cfg.electionTimeout()
	if disk.Fault == raftnode.ApplyStalled {
		limit *= catchUpRounds
	}
	return disk.Outpaced && disk.Latency >= limit
}

// Learner reports whether this member is a learner, that is, a non-voting member.
func (m *Member) Learner() bool {
	for _, id := range m.node.Status().Learners {
		if id == m.id.Member {
			return true
		}
	}
	return false
}
