package raftnode

import (
	"errors"
	"fmt"
	"log/slog"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"
)

// CoreConfig is what a Core starts from. Recover fills the part that describes the log.
type CoreConfig struct {
	ID uint64
	// Session tells the proposals of this start from those of earlier ones: a number that no earlier start of any member had.
	Session uint64

	HardState *raftpb.HardState
	Entries   []*raftpb.Entry
	Start     uint64
	StartTerm uint64
	Applied   SnapshotMeta // what the state machine holds

	HeartbeatTicks, ElectionTicks int
	MaxBatchBytes                 int
	MaxLogBytes                   int64
	Logger                        *slog.Logger
}

// Core decides everything a member does for raft, and does nothing: messages, ticks, proposals and finished work go in,
// Ready says what to do next. It has no goroutine, no clock and no I/O, and belongs to one goroutine.
//
// Who drives a Core owes it this:
//
//   - The appends of all Ready go to the log in their order; when one is durable, its responses to other members may be sent,
//     and Appended is called. Several may be made durable at once.
//   - The applies go to the state machine in their order, after the snapshot restores that came before them; then Applied is called.
//   - Messages are sent at once, without waiting for appends. They may be lost, delayed, doubled and reordered.
type Core struct {
	cfg  CoreConfig
	raft *raft.RawNode
	log  *memlog
	read uint64 // up to which entry a backup has the log; 0: nobody reads it

	applied   SnapshotMeta   // what the state machine holds; raft's own applied index runs ahead while a snapshot is restored
	snapshot  uint64         // index of the last snapshot that raft accepted: its configuration holds from then on
	leader    Leadership     // as it was when Ready last looked
	now       int            // ticks since the start
	appending int            // appends with entries that are not durable yet
	last      uint64         // index of the newest entry that was handed to the log
	answered  map[uint64]int // when each member last answered this one, which led: a tick
	expected  map[uint64]int // when each member was last changed: before that its silence means nothing
	led       int            // when this member began to lead
	alone     bool           // what Alone said last
	sole      bool           // it started as the only member, and has been since
	changing  uint64         // term in which this member, leading, appended a membership change that is not applied yet

	proposals proposals
	reads     reads
	suspicion suspicion
	ready     Ready // collects what becomes due between two calls of Ready
}

// Ready is what a Core wants done.
type Ready struct {
	Messages  []*raftpb.Message // to other members, now
	Appends   []*raftpb.Message // MsgStorageAppend: to the log
	Applies   []*raftpb.Message // MsgStorageApply: to the state machine
	Snapshots []*raftpb.Message // MsgSnap: the member To needs a snapshot of the state machine; then ReportSnapshot is due
	Reads     []uint64          // reads that may look at the state machine now
	Lost      []uint64          // proposals whose outcome this member will never learn
	Void      []uint64          // proposals for a term that is over: they never took and never take effect
	// Leadership is set when the leader, the term or this member's role changed.
	Leadership *Leadership
}

// Leadership tells who leads.
type Leadership struct {
	Leader  uint64 // 0: nobody known
	Term    uint64
	Leading bool // this member does
}

const (
	maxMessageBytes  = 1 << 20  // entries in one raft message, unless a single one is larger
	maxApplyingBytes = 16 << 20 // entries handed to the state machine and not finished
	maxInflight      = 256      // messages to one follower that are not answered
	maxInflightBytes = 64 << 20
	// maxUncommittedBytes bounds what the leader appends before it is applied; past it, proposals wait.
	maxUncommittedBytes = 256 << 20
	slowFollowerFactor  = 8
	// spareLogBytes of applied entries stay in memory though nobody is known to need them: after an election the next leader may find
	// some followers that do, and a backup begins with a snapshot and asks then for what came after it.
	spareLogBytes = 16 << 20
)

// NewCore returns a follower that knows no leader.
func NewCore(cfg CoreConfig) (*Core, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	c := &Core{cfg: cfg, applied: cfg.Applied, answered: map[uint64]int{}, expected: map[uint64]int{}}
	c.log = &memlog{
		hardState: cfg.HardState, confState: cfg.Applied.ConfState, start: cfg.Start, startTerm: cfg.StartTerm,
		snapshot: func() SnapshotMeta { return c.applied },
	}
	c.log.append(cfg.Entries)
	c.proposals = proposals{session: cfg.Session, stream: cfg.Session, maxBatch: cfg.MaxBatchBytes}
	c.reads.session = cfg.Session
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
		PreVote:                   true,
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
	c.sole = len(members.GetVoters()) == 1 && members.GetVoters()[0] == cfg.ID && len(members.GetLearners()) == 0
	c.leader.Term = cfg.HardState.GetTerm()
	c.suspicion.active = true // whoever starts may start with the whole cluster
	c.trimLog()
	return c, nil
}

// Tick says that one tick of time went by.
func (c *Core) Tick() {
	c.now++
	c.raft.Tick()
	c.suspicion.tick(c)
	c.proposals.tick(c)
	c.reads.tick(c)
}

// Propose asks for a command to be applied. The sequence numbers of a Core's proposals ascend.
func (c *Core) Propose(sequence uint64, command []byte) {
	c.proposals.add(proposal{sequence: sequence, data: command})
}

// ProposeInTerm is Propose for a command that only this member may bring into the log, as the leader of this term. What a leader decides by
// its own clock must not come true under the next one, which may have decided otherwise.
func (c *Core) ProposeInTerm(sequence, term uint64, command []byte) {
	c.proposals.add(proposal{sequence: sequence, data: command, term: term})
}

// ProposeConfChange asks for a membership change.
func (c *Core) ProposeConfChange(sequence uint64, change ConfChange) error {
	data, err := encodeConfChange(c.cfg.Session, sequence, change)
	if err != nil {
		return err
	}
	c.proposals.add(proposal{sequence: sequence, data: data, conf: true, term: change.Term})
	return nil
}

// Cancel withdraws a proposal and reports whether that was in time: then it never took and never takes effect.
func (c *Core) Cancel(sequence uint64) bool { return c.proposals.cancel(sequence) }

// Read asks to be told, in Ready.Reads, when the state machine holds everything that was committed at this call.
func (c *Core) Read(id uint64) { c.reads.waiting = append(c.reads.waiting, id) }

// Alone reports whether nobody but this member can acknowledge anything: it leads, and the cluster has no other member. Then every acknowledged
// write is in its state machine, and a read need not ask.
//
// A member that was just removed may have acknowledged what is committed but not applied here. So it begins when
// everything is applied, and lasts as long as the member stays alone.
func (c *Core) Alone() bool {
	members := c.applied.ConfState
	c.alone = c.leader.Leading && len(members.GetVoters()) == 1 && len(members.GetLearners()) == 0 &&
		(c.alone || c.knowsCommit() && c.applied.Index >= c.raft.BasicStatus().GetCommit())
	return c.alone
}

// postpones tells which new proposals and reads could do nothing yet but wait here.
func (c *Core) postpones() postponed {
	return postponed{writes: c.proposals.postponed(c), reads: c.reads.postponed(c), leading: c.leader.Leading}
}

// Transfer asks the leader to hand leadership to a voter; 0 is the connected one whose log is longest. It reports false if this member
// does not lead or there is nobody to lead in its place.
func (c *Core) Transfer(to uint64) bool {
	if !c.leadership().Leading {
		return false
	}
	best := uint64(0)
	var match uint64
	connected := false // best is; a member that stopped a moment ago still counts as active
	c.raft.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		candidate := id != c.cfg.ID && kind == raft.ProgressTypePeer && (to == id || to == 0 && c.active(id))
		follows := p.State == tracker.StateReplicate
		if candidate && (best == 0 || follows && !connected || follows == connected && p.Match > match) {
			best, match, connected = id, p.Match, follows
		}
	})
	if best == 0 {
		return false
	}
	c.raft.TransferLeader(best)
	return true
}

// ReportSnapshot tells how the snapshot that Ready asked for went.
func (c *Core) ReportSnapshot(to uint64, ok bool) {
	status := raft.SnapshotFinish
	if !ok {
		status = raft.SnapshotFailure
	}
	c.raft.ReportSnapshot(to, status)
}

// Disconnected says that the connection with a member broke: what was sent last may be lost, and if it was the leader, it may be dead.
func (c *Core) Disconnected(peer uint64) {
	c.raft.ReportUnreachable(peer)
	c.suspicion.disconnected(c, peer)
}

// Step takes a message of another member. An error means that the message made no sense and was ignored, or else it is ErrLost: then the member must end.
func (c *Core) Step(m *raftpb.Message) error {
	if err := c.check(m); err != nil {
		return fmt.Errorf("%s from %x: %w", m.GetType(), m.GetFrom(), err)
	}
	// A leader's heartbeat never names a commit index beyond what this member told it to have on disk.
	if m.GetType() == raftpb.MsgHeartbeat && m.GetCommit() > c.last && m.GetTerm() >= c.raft.BasicStatus().GetTerm() {
		return fmt.Errorf("%w: %w: leader %x was told of entry %d, but the log ends at %d", ErrDisk, ErrLost, m.GetFrom(), m.GetCommit(), c.last)
	}
	if c.sole && c.applied.Index >= c.last && fromMember(m) {
		return fmt.Errorf("%w: %w: %x takes this member for one of its cluster, but here no other was ever a member", ErrDisk, ErrLost, m.GetFrom())
	}
	if m.GetType() == raftpb.MsgProp {
		return c.proposals.take(c, m)
	}
	if m.GetType() == raftpb.MsgReadIndex {
		if c.leadership().Leading && c.knowsCommit() { // else it will be asked again soon
			c.reads.take(m)
		}
		return nil
	}
	c.suspicion.heard(m)
	if m.GetType() == raftpb.MsgApp && len(m.GetEntries()) > 0 && c.full() {
		return nil // the leader sends the entries again after a heartbeat
	}
	err := c.raft.Step(m)
	if err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) && !errors.Is(err, raft.ErrProposalDropped) {
		return err
	}
	if err == nil && (m.GetType() == raftpb.MsgAppResp || m.GetType() == raftpb.MsgHeartbeatResp) {
		c.answered[m.GetFrom()] = c.now
	}
	if m.GetType() == raftpb.MsgSnap && c.raft.HasReady() {
		c.collect(c.raft.Ready()) // learns whether raft accepted it before anything else happens
	}
	return nil
}

// fromMember reports whether only who leads or votes sends such a message. Those that were removed are refused before they can say anything.
func fromMember(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap, raftpb.MsgVote, raftpb.MsgPreVote:
		return true
	}
	return false
}

// full reports whether the state machine is so far behind that memory would fill up. Only committed entries count: those that are not may
// need newer ones to become so, and refusing these would be the end.
func (c *Core) full() bool {
	return c.log.bytes > 2*c.cfg.MaxLogBytes && c.raft.BasicStatus().GetCommit() > c.applied.Index
}

var errMalformed = errors.New("malformed message")

// check refuses what raft would panic on.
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

// propose appends an entry at the leader and reports whether that was possible now.
func (c *Core) propose(entry *raftpb.Entry) bool {
	l := c.leadership()
	change := entry.GetType() == raftpb.EntryConfChange
	// Raft wants a membership change to be applied before the next one, and puts an empty entry in its place if it is not. A new
	// leader may have one of its predecessor in its log, until it has applied an entry of its own term.
	if change && (c.changing == l.Term || c.applied.Term != l.Term) {
		return false
	}
	m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: &c.cfg.ID, Entries: []*raftpb.Entry{entry}}
	if c.raft.Step(m) != nil {
		return false // too much is uncommitted, or leadership is being handed on
	}
	if change {
		c.changing = l.Term
	}
	return m.GetEntries()[0] == entry
}

// Appended says that an append of Ready is durable.
func (c *Core) Appended(m *raftpb.Message) {
	if meta := m.GetSnapshot().GetMetadata(); meta.GetIndex() != 0 {
		c.log.reset(meta.GetIndex(), meta.GetTerm())
	}
	if len(m.GetEntries()) > 0 {
		c.log.append(m.GetEntries())
		c.appending--
	}
	c.respond(m)
}

// Applied says that the state machine has applied the entries of an apply of Ready.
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

// Restored says that the state machine holds the snapshot that an append of Ready brought.
func (c *Core) Restored(meta SnapshotMeta) {
	c.applied, c.sole = meta, false
	c.ready.Lost = append(c.ready.Lost, c.proposals.abandon()...)
	c.progressed()
}

// Restoring reports whether a snapshot that raft accepted is not in the state machine yet.
func (c *Core) Restoring() bool { return c.snapshot > c.applied.Index }

func (c *Core) progressed() {
	c.proposals.reviveOlderThan(c.applied.Term)
	c.reads.applied(c)
	c.trimLog()
}

// trimLog forgets applied entries that no follower needs, but for a few. It keeps MaxLogBytes for a backup that follows the log and for followers that are away, and
// for those that still need older entries several times as much: one that has just been sent a snapshot would else need the next one at once.
func (c *Core) trimLog() {
	spare := min(spareLogBytes, c.cfg.MaxLogBytes)
	if c.read > 0 {
		spare = c.cfg.MaxLogBytes
	}
	if c.log.bytes <= spare {
		return
	}
	needless := c.applied.Index
	if c.leader.Leading {
		c.raft.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) {
			if p.RecentActive || p.State != tracker.StateProbe {
				needless = min(needless, max(p.Match, p.PendingSnapshot))
			} else {
				spare = c.cfg.MaxLogBytes // it may only be restarting
			}
		})
	}
	c.log.trim(needless, spare)
	c.log.trim(c.applied.Index, slowFollowerFactor*c.cfg.MaxLogBytes)
}

func (c *Core) applyConfChange(e *raftpb.Entry) error {
	_, _, cc, err := decodeConfChange(e.GetData())
	if err != nil {
		return fmt.Errorf("entry %d: %w", e.GetIndex(), err)
	}
	next, err := nextConfState(c.applied.ConfState, cc)
	if err != nil {
		return nil // refused: the state machine came to the same answer
	}
	c.applied.ConfState, c.sole = next, false
	if c.expected[cc.GetNodeId()] = c.now; !isMember(next, cc.GetNodeId()) {
		delete(c.expected, cc.GetNodeId())
		delete(c.answered, cc.GetNodeId())
	}
	if e.GetIndex() <= c.snapshot {
		return nil // raft has the newer configuration of a snapshot that the state machine will be given after this
	}
	if got := c.raft.ApplyConfChange(cc); got.Equivalent(next) != nil {
		return fmt.Errorf("entry %d: raft has the members %v, the state machine %v", e.GetIndex(), got, next)
	}
	return nil
}

// respond steps the responses of finished work that are meant for raft itself.
func (c *Core) respond(m *raftpb.Message) {
	for _, r := range m.GetResponses() {
		if r.GetTo() == c.cfg.ID {
			_ = c.raft.Step(r) // fails only for a member that was removed meanwhile
		}
	}
}

// Ready returns what is to be done now; the caller does all of it.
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
	for _, m := range rd.Messages {
		switch {
		case m.GetTo() == raft.LocalAppendThread:
			if index := m.GetSnapshot().GetMetadata().GetIndex(); index != 0 {
				c.snapshot, c.last = max(c.snapshot, index), index
			}
			if n := len(m.GetEntries()); n > 0 {
				c.appending++
				c.last = m.GetEntries()[n-1].GetIndex()
			}
			c.ready.Appends = append(c.ready.Appends, m)
		case m.GetTo() == raft.LocalApplyThread:
			c.ready.Applies = append(c.ready.Applies, m)
		case m.GetType() == raftpb.MsgSnap:
			c.ready.Snapshots = append(c.ready.Snapshots, m)
		default:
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

// active reports whether a member answered within the last election timeout. Raft's own RecentActive begins anew with each of them, and so
// says for a moment that nobody did.
func (c *Core) active(id uint64) bool {
	at, ever := c.answered[id]
	return id == c.cfg.ID || ever && c.now-at <= c.cfg.ElectionTicks
}

// silence is for how many ticks a member has not answered this one, which leads.
func (c *Core) silence(id uint64) int {
	if id == c.cfg.ID {
		return 0
	}
	return c.now - max(c.answered[id], c.expected[id], c.led)
}

// Status describes the member as it is now.
func (c *Core) Status() Status {
	basic := c.raft.BasicStatus()
	s := Status{
		ID: c.cfg.ID, Leader: basic.Lead, Term: basic.GetTerm(), Commit: basic.GetCommit(), Applied: c.applied.Index,
		Voters: c.applied.ConfState.GetVoters(), Learners: c.applied.ConfState.GetLearners(),
	}
	if basic.RaftState == raft.StateLeader {
		s.Peers = make(map[uint64]PeerStatus)
		c.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			s.Peers[id] = PeerStatus{
				Match: p.Match, Active: c.active(id), Silence: c.silence(id), Learner: p.IsLearner, Snapshot: p.State == tracker.StateSnapshot,
			}
		})
	}
	return s
}

// ResponsesToPeers returns what an append of Ready has to say to other members, once it is durable.
func ResponsesToPeers(m *raftpb.Message, self uint64) []*raftpb.Message {
	var peers []*raftpb.Message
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
