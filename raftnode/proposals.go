package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// proposals batches this member's commands, forwards them to the leader and retries them, so that
// each is appended to the log only once.
//
// Commands queue up while earlier batches are in progress (see deferred), and then become the next
// batch, which is one raft entry. The leader appends a batch, and a follower forwards it to the
// leader. Raft's own forwarding is disabled: it loses proposals when a leader or a connection
// fails, and the proposer cannot know whether a retry is safe. Two rules prevent both loss and
// duplication here:
//
//   - A batch belongs to one term, and only the leader of that term may append it. So if an entry
//     of a later term has been applied and the batch has not, it never will be, and its commands
//     are requeued.
//   - Within a term a member numbers its batches from 1, and the leader accepts them only in that
//     order. Unacknowledged batches can therefore be resent any number of times.
//
// A batch is in flight from when it is appended or forwarded until its entry is applied
// on this member.
type proposals struct {
	session  uint64
	stream   uint64 // identifies the batch numbering; a session may have several, see abandon
	maxBatch int

	waiting      []proposal // ascending by sequence
	waitingBytes int
	bound        bool     // some waiting proposals may be restricted to one term
	inFlight     []*batch // in flight, ascending by term and number
	term, number uint64   // of the last batch sent
	lastProgress int      // tick of the last evidence that the leader accepts our batches

	arrived   []*raftpb.Message // forwarded batches, queued while the log is being written
	takenTerm uint64
	taken     map[uint64]uint64 // on the leader of takenTerm: stream -> last accepted batch number
}

type proposal struct {
	sequence uint64
	data     []byte
	conf     bool   // data is an encoded membership change, not a command
	term     uint64 // if not 0, only this member may append it, and only in this term
}

type batch struct {
	term, number uint64
	proposals    []proposal
	entry        *raftpb.Entry
}

// maxInFlightBatches is the number of batches that a follower may have in flight. A higher value makes
// batches smaller, and a lower one makes a new batch wait longer.
const maxInFlightBatches = 2

func (p *proposals) add(q proposal) {
	p.waiting = append(p.waiting, q)
	p.waitingBytes += len(q.data)
	p.bound = p.bound || q.term != 0
}

func (p *proposals) cancel(sequence uint64) bool {
	i, ok := slices.BinarySearchFunc(p.waiting, sequence, func(q proposal, s uint64) int {
		return int(int64(q.sequence - s))
	})
	if ok {
		p.waitingBytes -= len(p.waiting[i].data)
		p.waiting = slices.Delete(p.waiting, i, i+1)
	}
	return ok
}

// dropStale drops the queued proposals that are restricted to a term in which this member is not the
// leader.
func (p *proposals) dropStale(c *Core) {
	if !p.bound {
		return
	}
	p.bound = false
	p.waiting = slices.DeleteFunc(p.waiting, func(q proposal) bool {
		if q.term == 0 {
			return false
		}
		if c.leader.Leading && c.leader.Term == q.term {
			p.bound = true
			return false
		}
		p.waitingBytes -= len(q.data)
		c.ready.Void = append(c.ready.Void, q.sequence)
		return true
	})
}

// deferred reports whether a new proposal would have to wait. The leader waits while an entry is
// being written, so that the next fsync covers all proposals that arrive in the meantime. If its
// disk is much slower than the quorum's, it waits only until they have committed the entry.
func (p *proposals) deferred(c *Core) bool {
	if c.leader.Leading {
		return c.appending > 0 && (c.disk.slowFor == 0 || c.raft.BasicStatus().GetCommit() < c.last)
	}
	return c.leader.Leader == 0 || len(p.inFlight) >= maxInFlightBatches
}

// flush appends or forwards the queued proposals, unless they have to wait.
func (p *proposals) flush(c *Core) {
	p.dropStale(c)
	if !p.deferred(c) {
		for _, m := range p.arrived {
			p.admit(c, m)
		}
		p.arrived = nil
	}
	for len(p.waiting) > 0 && c.leader.Leader != 0 {
		full := p.waitingBytes >= p.maxBatch
		if p.deferred(c) && !(c.leader.Leading && full) {
			return
		}
		if p.term != c.leader.Term {
			p.term, p.number = c.leader.Term, 0
			p.lastProgress = c.now
		}
		b := p.nextBatch()
		if c.leader.Leading {
			if !c.propose(b.entry) {
				return // too many uncommitted entries, or a leadership transfer is in progress
			}
		} else {
			c.ready.Messages = append(c.ready.Messages, p.message(c, b))
		}
		p.number++
		p.inFlight = append(p.inFlight, b)
		for _, q := range b.proposals {
			p.waitingBytes -= len(q.data)
		}
		p.waiting = p.waiting[len(b.proposals):]
		if c.leader.Leading && !full {
			return
		}
	}
	if len(p.waiting) == 0 {
		p.waiting = nil // release the backing array, which still refers to sent proposals
	}
}

// nextBatch returns the longest possible batch from the front of the queue. A membership change is
// always a batch of its own. A batch also ends at a cancelled proposal, because an envelope cannot
// express a gap in the sequence numbers.
func (p *proposals) nextBatch() *batch {
	first := p.waiting[0]
	b := &batch{term: p.term, number: p.number + 1}
	if first.conf {
		b.proposals = p.waiting[:1:1]
		b.entry = &raftpb.Entry{Type: raftpb.EntryConfChange.Enum(), Data: first.data}
		return b
	}
	n, size := 0, 0
	for n < len(p.waiting) && !p.waiting[n].conf && p.waiting[n].sequence == first.sequence+uint64(n) &&
		(n == 0 || size+len(p.waiting[n].data) <= p.maxBatch) {
		size += len(p.waiting[n].data) + binary.MaxVarintLen32
		n++
	}
	b.proposals = p.waiting[:n:n]
	e := envelope{Origin: p.session, First: first.sequence, Commands: make([][]byte, n)}
	for i, q := range b.proposals {
		e.Commands[i] = q.data
	}
	b.entry = &raftpb.Entry{Data: e.append(make([]byte, 0, maxEnvelopeHeader+size))}
	return b
}

// message builds the MsgProp that forwards a batch to the leader. Term is the batch's term, Index
// its number and Context the stream.
func (p *proposals) message(c *Core, b *batch) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgProp.Enum(), From: proto.Uint64(c.cfg.ID), To: proto.Uint64(c.leader.Leader), Term: proto.Uint64(b.term),
		Index: proto.Uint64(b.number), Context: binary.LittleEndian.AppendUint64(nil, p.stream), Entries: []*raftpb.Entry{b.entry},
	}
}

// maxArrived bounds proposals.arrived. Members have few batches in flight and resend dropped ones.
const maxArrived = 64

// take validates a forwarded batch and queues it until the log is idle.
func (p *proposals) take(c *Core, m *raftpb.Message) error {
	entry := m.GetEntries()[0]
	var err error
	switch entry.GetType() {
	case raftpb.EntryNormal:
		_, err = decodeEnvelope(entry.GetData())
	case raftpb.EntryConfChange:
		_, _, _, err = decodeConfChange(entry.GetData())
	default:
		err = errMalformed
	}
	if err != nil || len(m.GetContext()) != 8 {
		return errors.Join(errMalformed, err)
	}
	again := slices.ContainsFunc(p.arrived, func(other *raftpb.Message) bool {
		return other.GetIndex() == m.GetIndex() && other.GetTerm() == m.GetTerm() && bytes.Equal(other.GetContext(), m.GetContext())
	})
	if !again && len(p.arrived) < maxArrived && c.leadership().Leading {
		p.arrived = append(p.arrived, m)
	}
	return nil
}

// admit appends a forwarded batch if this member is the leader of the batch's term and the batch is
// the next in its stream. Otherwise it drops the batch, and the sender resends it or learns of the
// new term.
func (p *proposals) admit(c *Core, m *raftpb.Message) {
	l := c.leadership()
	if !l.Leading || l.Term != m.GetTerm() {
		return
	}
	if p.takenTerm != l.Term {
		p.takenTerm, p.taken = l.Term, make(map[uint64]uint64)
	}
	entry, stream := m.GetEntries()[0], binary.LittleEndian.Uint64(m.GetContext())
	if m.GetIndex() == p.taken[stream]+1 && c.propose(entry) {
		p.taken[stream]++
	}
}

// tick resends the in-flight batches if none has been applied for half an election timeout.
func (p *proposals) tick(c *Core) {
	if len(p.inFlight) == 0 || c.leader.Leading || c.leader.Leader == 0 || c.now-p.lastProgress < c.cfg.ElectionTicks/2 {
		return
	}
	p.lastProgress = c.now
	for _, b := range p.inFlight {
		if b.term == c.leader.Term {
			c.ready.Messages = append(c.ready.Messages, p.message(c, b))
		}
	}
}

// applied removes the batch of an applied entry from the in-flight list.
func (p *proposals) applied(c *Core, e *raftpb.Entry) {
	if len(p.inFlight) == 0 || len(e.GetData()) == 0 {
		return
	}
	data := e.GetData()
	if e.GetType() == raftpb.EntryConfChange {
		cc := new(raftpb.ConfChange)
		if proto.Unmarshal(data, cc) != nil {
			return
		}
		data = cc.GetContext()
	}
	header, _, _, err := decodeHeader(data)
	if err != nil || header.Origin != p.session {
		return
	}
	for i, b := range p.inFlight {
		if b.proposals[0].sequence == header.First {
			p.inFlight = slices.Delete(p.inFlight, i, i+1)
			p.lastProgress = c.now
			return
		}
	}
}

// requeueOlderThan requeues the in-flight proposals of terms before the one being applied. They can
// no longer be committed.
func (p *proposals) requeueOlderThan(term uint64) {
	if len(p.inFlight) == 0 || p.inFlight[0].term >= term {
		return
	}
	var again []proposal
	for len(p.inFlight) > 0 && p.inFlight[0].term < term {
		for _, q := range p.inFlight[0].proposals {
			again = append(again, q)
			p.waitingBytes += len(q.data)
			p.bound = p.bound || q.term != 0
		}
		p.inFlight = p.inFlight[1:]
	}
	p.waiting = append(again, p.waiting...)
	slices.SortFunc(p.waiting, func(a, b proposal) int { return int(int64(a.sequence - b.sequence)) })
}

// abandon drops the in-flight batches and returns their sequence numbers. It is called when a
// snapshot has replaced entries that this member will never see, so it cannot know whether the
// batches were among them. It starts a new stream, or the leader would wait for a batch number that
// never arrives.
func (p *proposals) abandon() []uint64 {
	var lost []uint64
	for _, b := range p.inFlight {
		for _, q := range b.proposals {
			lost = append(lost, q.sequence)
		}
	}
	p.inFlight = nil
	p.stream++
	p.number = 0
	return lost
}
