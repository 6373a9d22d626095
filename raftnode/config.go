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

// Why a member stops by itself. Run returns an error that wraps one of them.
var (
	// ErrRemoved: the cluster removed this member. It must not start again under the same ID.
	ErrRemoved = errors.New("this member was removed from the cluster")
	// ErrDisk: the log, the state machine or a snapshot could not be written or read. Nothing that this
	// member had not made durable before was acknowledged.
	ErrDisk = errors.New("storage failed")
	// ErrLost: the disk does not hold everything that this member had acknowledged. It must not go on under its ID: its vote could bring
	// a leader to power that lacks committed entries. The other members have the data.
	ErrLost = errors.New("this member lost data that it had acknowledged")
)

// ErrMembership: the change is not possible with the present members (removing the last voter, for instance).
// Nothing was done.
var ErrMembership = errors.New("membership change refused")

// Config is everything a Node needs.
type Config struct {
	ID        uint64 // of this member; never 0 and never used again after the member was removed
	ClusterID uint64 // for messages only: the transport checks it

	// Log and what was recovered from it. The node owns them from New on, but leaves closing the log to its opener.
	//
	// The first members of a new cluster begin with an equal snapshot and a log that was Reset to its index, which is above 0: so a
	// member that joins later cannot get along without that state. A member that joins begins with nothing.
	Log       Log
	Recovered Recovered

	StateMachine StateMachine
	Snapshots    Snapshots
	Transport    *transport.Transport
	// Handler answers Call of other members. It runs on the transport's goroutines. Nil refuses every call.
	Handler func(from uint64, method string, payload []byte) ([]byte, error)
	// Confirm, if not nil, is called when Run begins. If it returns an error, Run ends with that, and the member has said nothing to the others.
	Confirm func(context.Context) error
	// OnLeader is told when this member begins or ceases to lead. It must not block.
	OnLeader func(leading bool, term uint64)

	// Together, if not nil, is given what calls back one or more of those who used Submit and Await, and has to run it before it returns. So
	// what they all cause can be done once, behind the last.
	Together func(callBack func())

	TickInterval   time.Duration // default 20ms
	HeartbeatTicks int           // default 5: a heartbeat every 100ms
	ElectionTicks  int           // default 50: an election after 1 to 2 s without a leader

	SnapshotEntries  uint64        // a full snapshot after that many entries; default 100 000
	SnapshotBytes    int64         // and after so much of the log, or the last snapshot's size if that is more; default 512 MiB
	SnapshotInterval time.Duration // and after that time if anything was applied; default 30 minutes

	// StateBytes, if not nil, tells about how large a snapshot would be now. One is written sooner when that frees much of the disk.
	StateBytes func() int64

	MaxCommandBytes int   // one command; default 8 MiB, at most 32 MiB
	MaxBatchBytes   int   // the commands that become one entry, unless a single one is larger; default 1 MiB
	MaxPending      int   // proposals of this member that wait for their result; default 10 000
	MaxPendingBytes int   // and their size; default 128 MiB
	MaxLogBytes     int64 // applied entries kept in memory for followers that are away (8 times as much for one that is catching up); default 64 MiB

	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Log is the durable log of raft entries and hard states; package wal has it. Append, Sync and Reset are
// called by one goroutine, Trim by others.
type Log interface {
	// Append stages a hard state (nil: unchanged) and entries. They replace what the log has from the first one's index on.
	Append(hs *raftpb.HardState, entries []*raftpb.Entry) error
	// Sync makes everything staged durable. After an error the log refuses all further use.
	Sync() error
	// Trim allows the log to forget the entries up to index.
	Trim(index, term uint64) error
	// Reset drops all entries; the log goes on after index. The hard state stays. It is durable on return.
	Reset(index, term uint64) error
}

// Recovered is what a log held when it was opened.
type Recovered struct {
	HardState *raftpb.HardState
	Entries   []*raftpb.Entry // without gaps, from Start+1 on
	Start     uint64          // index before the first entry
	StartTerm uint64
}

// StateMachine is what the committed entries are applied to. Apply, ApplyConf, Snapshot and Restore are called
// by one goroutine; the others by any. An error of any method is fatal: the member stops.
type StateMachine interface {
	// Apply applies one entry: all its commands in their order, together with the index. There may be none.
	// The results are in the order of the commands.
	Apply(index uint64, commands [][]byte) ([]any, error)
	// ApplyConf records a membership change and the configuration that it leads to, together with the index.
	ApplyConf(index uint64, change ConfChange, cs *raftpb.ConfState) error
	// Applied is the index of the last entry that was applied. After a crash it may be lower than before: the log has the rest.
	Applied() uint64
	// Durable is the index up to which a crash takes nothing away.
	Durable() uint64
	// ConfState is the configuration at Applied, as bootstrapped or last given to ApplyConf or Restore; empty in a member that joins.
	ConfState() *raftpb.ConfState
	// Snapshot returns a consistent view of the present state, in little time. It stays valid until it is closed.
	Snapshot() (View, error)
	// Restore replaces the whole state by that of a snapshot. A crash within leaves the old state, the new one, or one that
	// says Applied() == 0.
	Restore(meta SnapshotMeta, r io.Reader) error
}

// View is a state machine's state at one index. It may be read by another goroutine than the state machine's.
type View interface {
	WriteTo(w io.Writer) (int64, error)
	Close() error
}

// SnapshotMeta says what a snapshot holds: the state after the entry Index, which has the term Term.
type SnapshotMeta struct {
	Index, Term uint64
	ConfState   *raftpb.ConfState
}

// Snapshots keeps full snapshots as files and knows the stream format in which they travel; package snapshot has
// both. It must keep at least the newest file and the one that came last.
type Snapshots interface {
	// Save writes a view as a file, which is verified and durable on return, and returns its size. It gives up when ctx ends: the member is stopping.
	Save(ctx context.Context, meta SnapshotMeta, view View) (bytes int64, err error)
	// Receive stores the stream that another member's Encode wrote, verified and durable on return.
	Receive(r io.Reader) (SnapshotMeta, error)
	// Encode writes a view as a stream for another member.
	Encode(w io.Writer, meta SnapshotMeta, view View) error
	// Open opens the file of the state after this entry, 0 being the newest file; io.EOF from the reader means that everything was
	// verified. The error is fs.ErrNotExist if there is none.
	Open(index uint64) (SnapshotMeta, io.ReadCloser, error)
}

// ChangeKind tells what a ConfChange does.
type ChangeKind uint8

// The kinds. They are stored in the log: add new ones at the end.
const (
	AddVoter     ChangeKind = iota // also promotes a learner
	AddLearner                     // a member that receives everything and does not vote
	RemoveMember                   // for good: the ID must never come back
	UpdateMember                   // changes nothing for raft; the state machine stores Context
)

// ConfChange is a change of the membership.
type ConfChange struct {
	Kind    ChangeKind
	Member  uint64
	Context []byte // for the state machine: the member's name and addresses, for instance
	// Term, if not 0, is the only one in which this member, leading, may bring the change into the log. A change that was found to be right must not
	// take effect after others of a later leader.
	Term uint64
}

// Status is a member's view of the cluster.
type Status struct {
	ID      uint64
	Leader  uint64 // 0: none known
	Term    uint64
	Commit  uint64
	Applied uint64
	// Voters and Learners as this member has applied them.
	Voters, Learners []uint64
	// Peers is filled by the leader only: how far each member (itself included) is.
	Peers map[uint64]PeerStatus
}

// PeerStatus is what the leader knows of a member.
type PeerStatus struct {
	Match    uint64 // the member has the log up to here on disk
	Active   bool   // it answered within the last election timeout
	Snapshot bool   // it is being sent a snapshot
	Learner  bool
	// Silence is for how many ticks it has not answered. It begins anew with each leader and with each change of that member: what was before, the leader
	// cannot know. While the leader itself stands still, it does not grow.
	Silence int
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
	case c.Log == nil, c.StateMachine == nil, c.Snapshots == nil, c.Transport == nil:
		return errors.New("Log, StateMachine, Snapshots and Transport are needed")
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
