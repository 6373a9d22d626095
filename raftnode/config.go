package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/raftnode/transport"
)

// Reasons why a member stops on its own. Run returns an error that wraps one of them.
var (
	// ErrRemoved means that the cluster removed this member. It must not restart with the same ID.
	ErrRemoved = errors.New("this member was removed from the cluster")
	// ErrDisk means that the log, the state machine or a snapshot could not be written or read. The
	// member has acknowledged only what it had already made durable.
	ErrDisk = errors.New("storage failed")
	// ErrLost means that the disk is missing data that this member had acknowledged. The member
	// must not continue with its ID, because its vote could elect a leader that lacks committed
	// entries. The other members have the data.
	ErrLost = errors.New("this member lost data that it had acknowledged")
)

// ErrMembership means that a change is invalid for the current membership, such as removing the
// last voter. Nothing was changed.
var ErrMembership = errors.New("membership change refused")

var (
	// ErrNotLeader means that the operation requires this member to be the leader.
	ErrNotLeader = errors.New("this member is not the leader")
	// ErrTooLarge means that the command exceeds Config.MaxCommandBytes.
	ErrTooLarge = errors.New("request is too large")
)

// Config configures a Node.
type Config struct {
	ID        uint64 // this member's ID; never 0, and never reused after a removal
	ClusterID uint64 // informational only; the transport checks the cluster ID

	// Log is the durable log, and Recovered is what it contained when opened. The Node owns both
	// from New on, but the caller closes the log.
	//
	// The founding members of a cluster start with identical snapshots and a log that was Reset to
	// the snapshot's index. That index is above 0, which forces a member that joins later to
	// receive a snapshot with the initial state. A joining member starts empty.
	Log       Log
	Recovered Recovered

	StateMachine StateMachine
	Snapshots    Snapshots
	Transport    *transport.Transport
	// Handler serves Node.Call requests from other members. It runs on the transport's goroutines.
	// If it is nil, all calls are rejected.
	Handler func(from uint64, method string, payload []byte) ([]byte, error)
	// Confirm is an optional pre-start check that Run calls first. If it fails, Run returns its
	// error before the Node has sent anything to the other members.
	Confirm func(context.Context) error
	// OnLeader is called when this member gains or loses leadership. It must not block.
	OnLeader func(leading bool, term uint64)
	// OnLeaderChange is called when Status has begun to name another leader, none, or the same one in
	// a later term. It must not block.
	OnLeaderChange func()

	// Together is an optional wrapper around each batch of completion callbacks. Its argument
	// invokes the done functions of one or more Submit or ReadIndexAsync calls, and Together must
	// call it before returning. This lets the caller do shared work once per batch, such as writing
	// all responses for a connection with one system call. It may be called concurrently. Timeouts
	// and other failures to commit are reported outside it.
	Together func(callBack func())

	TickInterval   time.Duration // default 20ms
	HeartbeatTicks int           // default 5: a heartbeat every 100ms
	ElectionTicks  int           // default 50: an election after 1 to 2 s without a leader

	SnapshotEntries  uint64        // entries between full snapshots of a small state; default 100 000
	SnapshotBytes    int64         // or log bytes, at least the last snapshot's size; default 512 MiB
	SnapshotInterval time.Duration // or time, if anything was applied; default 30 minutes

	// StateBytes, if not nil, estimates the size of a snapshot taken now. A snapshot is written
	// early if that would free much disk space.
	StateBytes func() int64

	MaxCommandBytes int   // size of one command; default 8 MiB, at most 32 MiB
	MaxBatchBytes   int   // commands in one entry, unless a single one is larger; default 1 MiB
	MaxPending      int   // this member's proposals awaiting a result; default 10 000
	MaxPendingBytes int   // their total size; default 128 MiB
	MaxLogBytes     int64 // applied entries cached for absent followers (see trimLog); default 64 MiB
	// SpareCommands limits the applied commands that stay in memory although no follower is known to
	// need them. Zero: as many as fit in 16 MiB.
	SpareCommands uint64

	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Log is the write-ahead log of raft entries and hard states, implemented by package wal. One
// goroutine calls Append, Sync and Reset. Other goroutines call Trim.
type Log interface {
	// Append buffers a hard state (nil if unchanged) and entries. The entries replace any existing
	// ones from the index of the first.
	Append(hs *raftpb.HardState, entries []*raftpb.Entry) error
	// Sync makes everything buffered durable. After an error the log rejects all further calls.
	Sync() error
	// Trim allows the log to discard the entries up to index.
	Trim(index, term uint64) error
	// Reset drops all entries, so that the log continues after index, and keeps the hard state. The
	// change is durable on return.
	Reset(index, term uint64) error
}

// Recovered is what a log held when it was opened.
type Recovered struct {
	HardState *raftpb.HardState
	Entries   []*raftpb.Entry // without gaps, from Start+1 on
	Start     uint64          // index before the first entry
	StartTerm uint64
}

// StateMachine is what committed entries are applied to. One goroutine calls Apply, ApplyConf,
// Snapshot and Restore. Any goroutine may call the other methods. Every error is fatal and stops
// the member.
type StateMachine interface {
	// Apply applies the commands of one entry in order, and records the index together with them.
	// There may be no commands. It returns one result per command, in order.
	Apply(index uint64, commands [][]byte) ([]any, error)
	// ApplyConf records a membership change and the resulting configuration together with the
	// index.
	ApplyConf(index uint64, change ConfChange, cs *raftpb.ConfState) error
	// Applied returns the index of the last applied entry. It may go back after a crash, in which
	// case the missing entries are replayed from the log.
	Applied() uint64
	// Durable returns the highest applied index that is certain to survive a crash.
	Durable() uint64
	// ConfState returns the configuration at Applied, as bootstrapped or last passed to ApplyConf
	// or Restore. It is empty on a joining member.
	ConfState() *raftpb.ConfState
	// Snapshot returns a consistent view of the current state and must be fast. The view is valid
	// until it is closed.
	Snapshot() (View, error)
	// Restore replaces the whole state with a snapshot. A crash during Restore leaves the old
	// state, the new state, or a state with Applied() == 0.
	Restore(meta SnapshotMeta, r io.Reader) error
}

// View is the state of a state machine at one index. It may be read from any goroutine.
type View interface {
	WriteTo(w io.Writer) (int64, error)
	Close() error
}

// SnapshotMeta describes a snapshot: the state after the entry with this Index and Term.
type SnapshotMeta struct {
	Index, Term uint64
	ConfState   *raftpb.ConfState
}

// Snapshots stores full snapshots as files and defines the stream format for sending them. Package
// snapshot implements it. It must keep at least the file with the highest index and the file that
// was stored last.
type Snapshots interface {
	// Save writes a view to a file and returns its size. The file is verified and durable on
	// return. Save aborts when ctx is cancelled, which means that the member is stopping.
	Save(ctx context.Context, meta SnapshotMeta, view View) (bytes int64, err error)
	// Receive stores the stream that another member's Encode wrote, verified and durable on return.
	Receive(r io.Reader) (SnapshotMeta, error)
	// Encode writes a view as a stream for another member.
	Encode(w io.Writer, meta SnapshotMeta, view View) error
	// Open opens the snapshot file for index, or the newest file if index is 0. The reader returns
	// io.EOF only after the whole file has been verified. The error is fs.ErrNotExist if there is
	// no such file.
	Open(index uint64) (SnapshotMeta, io.ReadCloser, error)
}

// ChangeKind is the type of a ConfChange.
type ChangeKind uint8

// These values are stored in the log. Add new ones at the end.
const (
	AddVoter     ChangeKind = iota // also promotes a learner
	AddLearner                     // a member that receives everything and does not vote
	RemoveMember                   // permanent: the ID must never be reused
	UpdateMember                   // changes nothing for raft; the state machine stores Context
)

// ConfChange is a change of the membership.
type ConfChange struct {
	Kind    ChangeKind
	Member  uint64
	Context []byte // opaque data for the state machine, such as name and addresses
	// Term, if not 0, allows only this member to append the change, and only as the leader of that
	// term. A change that was validated against one membership must not take effect after the
	// changes of a later leader.
	Term uint64
}

const (
	defaultTickInterval     = 20 * time.Millisecond
	defaultHeartbeatTicks   = 5
	defaultElectionTicks    = 50
	defaultSnapshotEntries  = 100_000
	defaultSnapshotBytes    = 512 << 20
	defaultSnapshotInterval = 30 * time.Minute
	defaultMaxCommandBytes  = 8 << 20
	maxMaxCommandBytes      = 32 << 20
	defaultMaxBatchBytes    = 1 << 20
	defaultMaxPending       = 10_000
	defaultMaxPendingBytes  = 128 << 20
	defaultMaxLogBytes      = 64 << 20
)

func (c *Config) setDefaults() error {
	switch {
	case c.ID == 0:
		return errors.New("member ID is 0")
	case c.Log == nil, c.StateMachine == nil, c.Snapshots == nil:
		return errors.New("Log, StateMachine and Snapshots are required")
	}
	setDefault(&c.TickInterval, defaultTickInterval)
	setDefault(&c.HeartbeatTicks, defaultHeartbeatTicks)
	setDefault(&c.ElectionTicks, defaultElectionTicks)
	setDefault(&c.SnapshotEntries, defaultSnapshotEntries)
	setDefault(&c.SnapshotBytes, defaultSnapshotBytes)
	setDefault(&c.SnapshotInterval, defaultSnapshotInterval)
	setDefault(&c.MaxCommandBytes, defaultMaxCommandBytes)
	setDefault(&c.MaxBatchBytes, defaultMaxBatchBytes)
	setDefault(&c.MaxPending, defaultMaxPending)
	setDefault(&c.MaxPendingBytes, defaultMaxPendingBytes)
	setDefault(&c.MaxLogBytes, defaultMaxLogBytes)
	if c.MaxCommandBytes > maxMaxCommandBytes {
		return fmt.Errorf("commands of %d bytes are too large for the peer protocol: at most %d", c.MaxCommandBytes, maxMaxCommandBytes)
	}
	if c.Together == nil {
		c.Together = func(callBack func()) { callBack() }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

func setDefault[T comparable](v *T, to T) {
	var zero T
	if *v == zero {
		*v = to
	}
}
