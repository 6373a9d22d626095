package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// CoreConfig is the initial state of a Core. Storage.Recover fills in the fields that describe the
// log.
type CoreConfig struct {
	ID uint64
	// Session distinguishes the proposals of this run from those of earlier runs. It must be unique
	// across all runs of all members.
	Session uint64

	HardState *raftpb.HardState
	Entries   []*raftpb.Entry
	Start     uint64
	StartTerm uint64
	Applied   SnapshotMeta // the position of the state machine

	HeartbeatTicks, ElectionTicks int
	MaxBatchBytes                 int
	MaxLogBytes                   int64
	SpareCommands                 uint64
	Logger                        *slog.Logger
	TickInterval                  time.Duration // the time that a tick stands for; default 20ms
}

// Core is the pure, deterministic part of a raft member. Its inputs are messages, ticks, proposals
// and notifications of completed work, and Ready returns what to do next. It has no goroutine,
// clock or I/O, and is not safe for concurrent use.
//
// The caller must follow these rules:
//
//   - Write the appends of successive Ready values to the log in order. Once an append is durable,
//     its responses to other members may be sent, and the caller calls Appended. Several appends
//     may share one sync.
//   - Pass the applies to the state machine in order, after any snapshot restore that preceded
//     them, and then call Applied.
//   - Send messages immediately, without waiting for appends. They may be lost, delayed, duplicated
//     and reordered.
type Core struct {
	cfg  CoreConfig
	raft *raft.RawNode
	log  *memlog
	read uint64 // the last index that a backup has read; 0 if no backup reads the log

	applied     SnapshotMeta   // the state machine's position; raft's is ahead during a restore
	snapshot    uint64         // index of the last snapshot raft accepted; it sets the configuration
	leader      Leadership     // as of the last call to Ready
	now         int            // ticks since the start
	appending   int            // appends with entries that are not durable yet
	last        uint64         // index of the newest entry passed to the log
	applying    uint64         // index of the newest entry passed to the state machine
	respondedAt map[uint64]int // tick of each member's last response to this member as leader
	expected    map[uint64]int // tick of each member's last conf change; silence counts from then
	led         int            // tick at which this member became the leader
	alone       bool           // the last result of Alone
	alwaysAlone bool           // this has been the only member ever since it started
	changing    uint64         // term of this leader's unapplied conf change, or 0

	transferAfter int // tick before which transferIfStalled does not try again

	proposals       proposals
	reads           reads
	acks            acks
	durableCommit   durableCommit
	failureDetector failureDetector
	disk            diskMonitor
	ready           Ready // accumulates work between calls to Ready
}

// Ready is the work that a Core asks its caller to do.
type Ready struct {
	Messages  []*raftpb.Message // to send to other members immediately
	Appends   []*raftpb.Message // MsgStorageAppend: to write to the log
	Applies   []*raftpb.Message // MsgStorageApply: to apply to the state machine
	Snapshots []*raftpb.Message // MsgSnap: send a snapshot to To, then call ReportSnapshot
	Reads     []uint64          // reads that can now be served from the state machine
	Lost      []uint64          // indeterminate proposals: the outcome will never be known here
	Void      []uint64          // dropped proposals: their term is over and they never apply
	// Leadership is set when the leader, the term or this member's role changed.
	Leadership *Leadership
}

// Leadership identifies the current leader.
type Leadership struct {
	Leader  uint64 // 0 if unknown
	Term    uint64
	Leading bool // this member is the leader
}

const (
	maxMessageBytes  = 1 << 20  // entries in one raft message, unless a single one is larger
	maxApplyingBytes = 16 << 20 // entries handed to the state machine and not finished
	maxInflight      = 256      // unacknowledged messages to one follower
	maxInflightBytes = 64 << 20
	// maxUncommittedBytes bounds the entries that the leader has appended but not yet applied.
	// Further proposals wait.
	maxUncommittedBytes = 256 << 20
	slowFollowerFactor  = 8
	// Up to spareLogBytes of applied entries stay in memory even if nothing is known to need them.
	// After an election the new leader may have followers that do, and a backup starts with a
	// snapshot and then requests the entries after it.
	spareLogBytes = 16 << 20
)

// NewCore returns a follower that knows no leader.
func NewCore(cfg CoreConfig) (*Core, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	setDefault(&cfg.TickInterval, defaultTickInterval)
	c := &Core{cfg: cfg, applied: cfg.Applied, respondedAt: map[uint64]int{}, expected: map[uint64]int{}}
	c.log = &memlog{
		hardState: cfg.HardState, confState: cfg.Applied.ConfState, start: cfg.Start, startTerm: cfg.StartTerm,
		snapshot: func() SnapshotMeta { return c.applied },
	}
	c.log.append(cfg.Entries)
	c.proposals = proposals{session: cfg.Session, stream: cfg.Session, maxBatch: cfg.MaxBatchBytes}
	c.reads.session = cfg.Session
	c.disk = diskMonitor{peers: map[uint64]time.Duration{}, quorum: noQuorum}
	node, err := raft.NewRawNode(&raft.Config{
		ID:                        cfg.ID,
		ElectionTick:              cfg.ElectionTicks,
		HeartbeatTick:             cfg.HeartbeatTicks,
		Storage:                   c.log,
		Applied:                   cfg.Applied.Index,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxMessageBytes,
		MaxCommittedSizePerReady:  maxApplyingBytes,
		MaxUncommittedEntriesSize: maxUncommittedBytes,
		MaxInflightMsgs:           maxInflight,
		MaxInflightBytes:          maxInflightBytes,
		CheckQuorum:               true,
		PreVote:                   true, // pre-vote: a rejoining member cannot depose the leader
		StepDownOnRemoval:         true,
		DisableProposalForwarding: true, // see proposals
		Logger:                    raftLogger{cfg.Logger},
	})
	if err != nil {
		return nil, err
	}
	c.raft = node
	c.last = c.log.last()
	members := cfg.Applied.ConfState
	c.alwaysAlone = len(members.GetVoters()) == 1 && members.GetVoters()[0] == cfg.ID && len(members.GetLearners()) == 0
	c.leader.Term = cfg.HardState.GetTerm()
	c.failureDetector.active = true // the whole cluster may be starting, with no leader yet
	c.trimLog()
	return c, nil
}

// Tick advances the logical clock by one tick.
func (c *Core) Tick() {
	c.now++
	c.raft.Tick()
	c.failureDetector.tick(c)
	c.proposals.tick(c)
	c.reads.tick(c)
	c.disk.tick(c)
	c.transferIfStalled()
}

func (c *Core) heartbeatInterval() time.Duration {
	return time.Duration(c.cfg.HeartbeatTicks) * c.cfg.TickInterval
}

func (c *Core) electionTimeout() time.Duration {
	return time.Duration(c.cfg.ElectionTicks) * c.cfg.TickInterval
}

// Propose proposes a command. Sequence numbers must increase from one proposal to the next.
func (c *Core) Propose(sequence uint64, command []byte) {
	c.proposals.add(proposal{sequence: sequence, data: command})
}

// ProposeInTerm is like Propose, but only this member may append the command, and only as the
// leader of the given term. A decision that a leader makes by its own clock must not take effect
// under the next leader, which may have decided otherwise.
func (c *Core) ProposeInTerm(sequence, term uint64, command []byte) {
	c.proposals.add(proposal{sequence: sequence, data: command, term: term})
}

// ProposeConfChange proposes a membership change.
func (c *Core) ProposeConfChange(sequence uint64, change ConfChange) error {
	data, err := encodeConfChange(c.cfg.Session, sequence, change)
	if err != nil {
		return err
	}
	c.proposals.add(proposal{sequence: sequence, data: data, conf: true, term: change.Term})
	return nil
}

// Cancel withdraws a proposal. If it returns true, the proposal has not taken effect and never
// will.
func (c *Core) Cancel(sequence uint64) bool { return c.proposals.cancel(sequence) }

// Read starts a linearizable read. The id appears in Ready.Reads once the state machine has applied
// everything that was committed at the time of this call.
func (c *Core) Read(id uint64) { c.reads.waiting = append(c.reads.waiting, id) }

// Alone reports whether this member is the leader of a single-member cluster, so that no other
// member can acknowledge a write. Every acknowledged write is then in its state machine, and reads
// need no ReadIndex round.
//
// A member that was just removed may have acknowledged writes that are committed but not yet
// applied here. Alone therefore becomes true only when all committed entries are applied, and then
// stays true while this is the only member.
func (c *Core) Alone() bool {
	members := c.applied.ConfState
	c.alone = c.leader.Leading && len(members.GetVoters()) == 1 && len(members.GetLearners()) == 0 &&
		(c.alone || c.knowsCommit() && c.applied.Index >= c.raft.BasicStatus().GetCommit())
	return c.alone
}

// deferrals reports whether new proposals and reads would only be queued at the moment.
func (c *Core) deferrals() deferred {
	return deferred{writes: c.proposals.deferred(c), reads: c.reads.deferred(c), leading: c.leader.Leading}
}

// ReportSnapshot reports the outcome of sending a snapshot that Ready requested.
func (c *Core) ReportSnapshot(to uint64, ok bool) {
	status := raft.SnapshotFinish
	if !ok {
		status = raft.SnapshotFailure
	}
	c.raft.ReportSnapshot(to, status)
}

// Disconnected reports that the connection to a member broke. The latest messages may have been
// lost, and if that member is the leader, it may have failed.
func (c *Core) Disconnected(peer uint64) {
	c.raft.ReportUnreachable(peer)
	c.failureDetector.disconnected(c, peer)
}

// Step processes a message from another member. If the error is ErrLost, the member must stop. Any
// other error means that the message was invalid and was ignored.
func (c *Core) Step(m *raftpb.Message) error {
	if err := c.check(m); err != nil {
		return fmt.Errorf("%s from %x: %w", m.GetType(), m.GetFrom(), err)
	}
	// The commit index in a heartbeat never exceeds what this member has acknowledged as durable.
	if m.GetType() == raftpb.MsgHeartbeat && m.GetCommit() > c.last && m.GetTerm() >= c.raft.BasicStatus().GetTerm() {
		return fmt.Errorf("%w: %w: leader %x has this member's acknowledgement of entry %d, but the log ends at %d", ErrDisk, ErrLost, m.GetFrom(), m.GetCommit(), c.last)
	}
	if c.alwaysAlone && c.applied.Index >= c.last && fromMember(m) {
		return fmt.Errorf("%w: %w: %x treats this member as its peer, but this data directory never had other members", ErrDisk, ErrLost, m.GetFrom())
	}
	if m.GetType() == raftpb.MsgSnap && c.durableCommit.awaited != nil {
		return nil // Its restore would overtake the held applies. The leader sends another.
	}
	if m.GetType() == raftpb.MsgProp {
		return c.proposals.take(c, m)
	}
	if m.GetType() == raftpb.MsgReadIndex {
		if c.leadership().Leading && c.knowsCommit() { // otherwise the sender retries soon
			c.reads.take(c, m)
		}
		return nil
	}
	c.failureDetector.heard(m)
	c.disk.heard(c, m)
	if m.GetType() == raftpb.MsgHeartbeatResp && c.disk.stalled(c, m.GetFrom()) {
		// Raft would react to each response by sending the same entries again, or a snapshot.
		c.respondedAt[m.GetFrom()] = c.now
		return nil
	}
	if m.GetType() == raftpb.MsgApp && c.disk.writing >= longStall*c.electionTimeout() {
		return nil // the response would only lengthen the queue of appends
	}
	if m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0 && c.full() {
		return nil // the leader resends the entries after a heartbeat
	}
	err := c.raft.Step(m)
	if err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) && !errors.Is(err, raft.ErrProposalDropped) {
		return err
	}
	if err == nil && (m.GetType() == raftpb.MsgAppResp || m.GetType() == raftpb.MsgHeartbeatResp) {
		c.respondedAt[m.GetFrom()] = c.now
	}
	if m.GetType() == raftpb.MsgSnap && c.raft.HasReady() {
		c.collect(c.raft.Ready()) // find out right away whether raft accepted the snapshot
	}
	return nil
}

// fromMember reports whether m is a message that only a leader or a candidate sends. Removed
// members are rejected before they can send anything.
func fromMember(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap, raftpb.MsgVote, raftpb.MsgPreVote:
		return true
	}
	return false
}

// full reports whether the state machine is so far behind that accepting more entries would exhaust
// memory. It is true only while committed entries remain to be applied. Uncommitted entries may
// need newer ones in order to commit, so rejecting those would stall the member forever.
func (c *Core) full() bool {
	return c.log.held.bytes > 2*c.cfg.MaxLogBytes && c.raft.BasicStatus().GetCommit() > c.applied.Index
}

var errMalformed = errors.New("malformed message")

// check rejects messages that would make raft panic.
func (c *Core) check(m *raftpb.Message) error {
	if m.GetTo() != c.cfg.ID || m.GetFrom() == c.cfg.ID || m.GetFrom() == 0 || raft.IsLocalMsgTarget(m.GetFrom()) || len(m.GetResponses()) > 0 {
		return errMalformed
	}
	ok := false
	switch m.GetType() {
	case raftpb.MsgApp:
		ok = true
		for i, e := range m.GetEntries() {
			ok = ok && e.GetIndex() == m.GetIndex()+1+uint64(i) && e.GetTerm() != 0 && e.GetTerm() <= m.GetTerm()
		}
	case raftpb.MsgHeartbeatResp:
		ok = len(m.GetContext()) == 0 || len(m.GetContext()) == 8
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		ok = len(m.GetEntries()) == 1
	case raftpb.MsgSnap:
		ok = m.GetSnapshot().GetMetadata().GetIndex() != 0
	case raftpb.MsgProp:
		ok = len(m.GetEntries()) == 1
	case raftpb.MsgAppResp, raftpb.MsgHeartbeat, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgTimeoutNow:
		ok = true
	}
	if !ok || m.GetTerm() == 0 && m.GetType() != raftpb.MsgReadIndex {
		return errMalformed
	}
	return nil
}

// propose appends an entry on the leader. It returns false if that is not possible at the moment.
func (c *Core) propose(entry *raftpb.Entry) bool {
	l := c.leadership()
	change := entry.GetType() == raftpb.EntryConfChange
	// Raft allows one unapplied membership change at a time and replaces a second one with an empty
	// entry. A new leader may have a pending change from its predecessor until it has applied an
	// entry of its own term.
	if change && (c.changing == l.Term || c.applied.Term != l.Term) {
		return false
	}
	m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &c.cfg.ID, Entries: []*raftpb.Entry{entry}}
	if c.raft.Step(m) != nil {
		return false // too many uncommitted entries, or a leadership transfer is in progress
	}
	if change {
		c.changing = l.Term
	}
	return m.GetEntries()[0] == entry
}

// Appended reports that a message from Ready.Appends is durable.
func (c *Core) Appended(m *raftpb.Message) {
	if meta := m.GetSnapshot().GetMetadata(); meta.GetIndex() != 0 {
		c.log.reset(meta.GetIndex(), meta.GetTerm())
	}
	if len(m.GetEntries()) > 0 {
		c.log.append(m.GetEntries())
		c.appending--
		c.disk.wrote = true
	}
	c.durableCommit.appended(c, m)
	c.respond(m)
}

// Applied reports that the state machine has applied a message from Ready.Applies.
func (c *Core) Applied(m *raftpb.Message) error {
	for _, e := range m.GetEntries() {
		if e.GetType() == raftpb.EntryConfChange {
			if err := c.applyConfChange(e); err != nil {
				return err
			}
			if e.GetTerm() == c.changing {
				c.changing = 0
			}
		}
		c.proposals.applied(c, e)
		c.applied.Index, c.applied.Term = e.GetIndex(), e.GetTerm()
	}
	c.progressed()
	c.respond(m)
	return nil
}

// Restored reports that the state machine has been restored from a snapshot in Ready.Appends.
func (c *Core) Restored(meta SnapshotMeta) {
	c.applied, c.alwaysAlone = meta, false
	c.ready.Lost = append(c.ready.Lost, c.proposals.abandon()...)
	c.progressed()
}

// Restoring reports whether raft has accepted a snapshot that is not yet in the state machine.
func (c *Core) Restoring() bool { return c.snapshot > c.applied.Index }

func (c *Core) progressed() {
	c.proposals.requeueOlderThan(c.applied.Term)
	c.reads.applied(c)
	c.trimLog()
}

// trimLog drops the applied entries that no follower needs from memory, except for the spare ones.
// It keeps up to MaxLogBytes for a backup that tails the log and for unreachable followers. For a
// follower that is catching up it keeps slowFollowerFactor times as much, because one that has just
// received a snapshot would otherwise need another at once.
func (c *Core) trimLog() {
	spare := logSize{min(spareLogBytes, c.cfg.MaxLogBytes), cmp.Or(c.cfg.SpareCommands, math.MaxUint64)}
	if c.read > 0 {
		spare = atMost(c.cfg.MaxLogBytes)
	}
	if !c.log.held.exceeds(spare) {
		return
	}
	droppable := c.applied.Index
	if c.leader.Leading {
		c.raft.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
			if p.RecentActive || p.State != tracker.StateProbe {
				droppable = min(droppable, max(p.Match, p.PendingSnapshot))
			} else {
				spare = atMost(c.cfg.MaxLogBytes) // it may only be restarting
			}
		})
	}
	c.log.trim(droppable, spare)
	c.log.trim(c.applied.Index, atMost(slowFollowerFactor*c.cfg.MaxLogBytes))
}

// releaseLog drops the spare entries up to an index if this member is alone and no backup reads
// the log, because nothing will ask for them.
func (c *Core) releaseLog(upTo uint64) {
	if c.alone && c.read == 0 {
		c.log.trim(upTo, logSize{})
	}
}

func (c *Core) applyConfChange(e *raftpb.Entry) error {
	_, _, cc, err := decodeConfChange(e.GetData())
	if err != nil {
		return fmt.Errorf("entry %d: %w", e.GetIndex(), err)
	}
	next, err := nextConfState(c.applied.ConfState, cc)
	if err != nil {
		return nil // rejected; the state machine made the same decision
	}
	c.applied.ConfState, c.alwaysAlone = next, false
	if c.expected[cc.GetNodeId()] = c.now; !isMember(next, cc.GetNodeId()) {
		delete(c.expected, cc.GetNodeId())
		delete(c.respondedAt, cc.GetNodeId())
	}
	if e.GetIndex() <= c.snapshot {
		return nil // raft already has the newer configuration of a snapshot awaiting restore
	}
	if got := c.raft.ApplyConfChange(cc); got.Equivalent(next) != nil {
		return fmt.Errorf("entry %d: raft has the members %v, the state machine %v", e.GetIndex(), got, next)
	}
	return nil
}

// respond steps the responses of a completed append or apply that are addressed to this member.
func (c *Core) respond(m *raftpb.Message) {
	for _, r := range m.GetResponses() {
		if r.GetTo() == c.cfg.ID {
			_ = c.raft.Step(r) // fails only if the member has been removed in the meantime
		}
	}
}

// Ready returns the pending work. The caller must do all of it.
func (c *Core) Ready() Ready {
	if l := c.leadership(); l != c.leader {
		c.leader = l
		if l.Leading {
			c.led = c.now
		}
		c.ready.Leadership = &l
	}
	c.proposals.flush(c)
	c.reads.flush(c)
	if c.raft.HasReady() {
		c.collect(c.raft.Ready())
	}
	ready := c.ready
	c.ready = Ready{}
	return ready
}

func (c *Core) collect(rd raft.Ready) {
	c.durableCommit.begin(c, &rd)
	for _, m := range rd.Messages {
		switch {
		case c.durableCommit.hold(m):
		case m.GetTo() == raft.LocalAppendThread:
			if index := m.GetSnapshot().GetMetadata().GetIndex(); index != 0 {
				c.snapshot, c.last = max(c.snapshot, index), index
			}
			if n := len(m.GetEntries()); n > 0 {
				c.appending++
				c.last = m.GetEntries()[n-1].GetIndex()
			}
			c.acks.filter(c, m)
			c.ready.Appends = append(c.ready.Appends, m)
		case m.GetTo() == raft.LocalApplyThread:
			c.applying = m.GetEntries()[len(m.GetEntries())-1].GetIndex()
			c.ready.Applies = append(c.ready.Applies, m)
		case m.GetType() == raftpb.MsgSnap:
			c.ready.Snapshots = append(c.ready.Snapshots, m)
		default:
			c.disk.annotate(c, m)
			c.ready.Messages = append(c.ready.Messages, m)
		}
	}
	for _, rs := range rd.ReadStates {
		c.reads.confirmed(c, rs)
	}
}

func (c *Core) leadership() Leadership {
	status := c.raft.BasicStatus()
	return Leadership{Leader: status.Lead, Term: status.GetTerm(), Leading: status.RaftState == raft.StateLeader}
}

// ResponsesToPeers returns the messages to send to other members once an append is durable.
func ResponsesToPeers(m *raftpb.Message, self uint64) []*raftpb.Message {
	return appendResponses(nil, m, self)
}

func appendResponses(peers []*raftpb.Message, m *raftpb.Message, self uint64) []*raftpb.Message {
	for _, r := range m.GetResponses() {
		if r.GetTo() != self {
			peers = append(peers, r)
		}
	}
	return peers
}

func (s SnapshotMeta) message() *raftpb.Snapshot {
	cs := s.ConfState
	if cs == nil {
		cs = new(raftpb.ConfState)
	}
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: proto.Uint64(s.Index), Term: proto.Uint64(s.Term), ConfState: raftpb.EnsureConfState(proto.Clone(cs).(*raftpb.ConfState)),
	}}
}
