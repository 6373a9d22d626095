package raftnode

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// proposals brings this member's commands into the log, each once.
//
// Commands wait until the last batch is on its way, then everything that waits becomes the next batch: one raft entry. At the
// leader a batch is appended; elsewhere it travels to the leader. raft's own forwarding loses proposals with a dying leader or
// connection, and nobody knows whether to try again. Here nothing is lost and nothing is doubled, by two rules:
//
//   - A batch belongs to one term: only that term's leader may append it. So when an entry of a later term was applied and
//     the batch was not, it never will be, and its commands wait again.
//   - Within a term a member numbers its batches from 1 and the leader takes them in that order only. So all that are unanswered
//     may be sent again, as often as needed.
//
// A batch "flies" from when it was handed on until its entry was applied here.
type proposals struct {
	session  uint64
	stream   uint64 // names the numbering; the leader may hold several of this session, see abandon
	maxBatch int

	waiting      []proposal // ascending by sequence
	waitingBytes int
	bound        bool     // some may be for one term only
	flying       []*batch // ascending by term and number
	term, number uint64   // of the last batch that flew
	heardOf      int      // tick of the last sign that the leader takes our batches

	arrived   []*raftpb.Message // batches of other members that the leader has not looked at, because the log is being written
	takenTerm uint64
	taken     map[uint64]uint64 // at the leader in takenTerm: stream -> number of the last batch
}

type proposal struct {
	sequence uint64
	data     []byte
	conf     bool   // data is a membership change, ready to be an entry; else a command
	term     uint64 // 0, or the only one in which it may be appended, by this member
}

type batch struct {
	term, number uint64
	proposals    []proposal
	entry        *raftpb.Entry
}

// maxFlying is how many batches a follower lets fly at once. More of them means smaller ones; fewer, that a new one waits longer.
const maxFlying = 2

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

// dropVoid gives up what waits for a term in which this member does not lead, or not any more.
func (p *proposals) dropVoid(c *Core) {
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

// postponed reports whether a new proposal would have to wait. At the leader, the entry that is being written costs the disk a sync, and the next sync
// should serve all who came meanwhile.
func (p *proposals) postponed(c *Core) bool {
	if c.leader.Leading {
		return c.appending > 0
	}
	return c.leader.Leader == 0 || len(p.flying) >= maxFlying
}

// flush lets what waits fly, if it is time.
func (p *proposals) flush(c *Core) {
	p.dropVoid(c)
	if !p.postponed(c) {
		for _, m := range p.arrived {
			p.admit(c, m)
		}
		p.arrived = nil
	}
	for len(p.waiting) > 0 && c.leader.Leader != 0 {
		full := p.waitingBytes >= p.maxBatch
		if p.postponed(c) && !(c.leader.Leading && full) {
			return
		}
		if p.term != c.leader.Term {
			p.term, p.number = c.leader.Term, 0
			p.heardOf = c.now
		}
		b := p.nextBatch()
		if c.leader.Leading {
			if !c.propose(b.entry) {
				return // too much is uncommitted, or leadership is being handed on
			}
		} else {
			c.ready.Messages = append(c.ready.Messages, p.message(c, b))
		}
		p.number++
		p.flying = append(p.flying, b)
		for _, q := range b.proposals {
			p.waitingBytes -= len(q.data)
		}
		p.waiting = p.waiting[len(b.proposals):]
		if c.leader.Leading && !full {
			return
		}
	}
	if len(p.waiting) == 0 {
		p.waiting = nil // lets the flown ones go
	}
}

// nextBatch is the longest batch that the waiting proposals allow: a membership change stands alone, and a cancelled one leaves a
// gap in the sequence that an envelope cannot express.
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

// message carries a batch to the leader: a MsgProp with the term, the batch's number as index and the stream as context.
func (p *proposals) message(c *Core, b *batch) *raftpb.Message {
	return &raftpb.Message{
		Type: raftpb.MsgProp.Enum(), From: proto.Uint64(c.cfg.ID), To: proto.Uint64(c.leader.Leader), Term: proto.Uint64(b.term),
		Index: proto.Uint64(b.number), Context: binary.LittleEndian.AppendUint64(nil, p.stream), Entries: []*raftpb.Entry{b.entry},
	}
}

// maxArrived bounds proposals.arrived. Members have few batches flying at a time, and send again what is dropped.
const maxArrived = 64

// take notes another member's batch for the next time that the log is free.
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

// admit appends another member's batch if this member leads in its term and the batch is the next one. Else it does nothing: the sender
// tries again or finds out.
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

// tick sends the flying batches to the leader again if none was applied for a while.
func (p *proposals) tick(c *Core) {
	if len(p.flying) == 0 || c.leader.Leading || c.leader.Leader == 0 || c.now-p.heardOf < c.cfg.ElectionTicks/2 {
		return
	}
	p.heardOf = c.now
	for _, b := range p.flying {
		if b.term == c.leader.Term {
			c.ready.Messages = append(c.ready.Messages, p.message(c, b))
		}
	}
}

// applied lets a batch land whose entry was applied.
func (p *proposals) applied(c *Core, e *raftpb.Entry) {
	if len(p.flying) == 0 || len(e.GetData()) == 0 {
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
	for i, b := range p.flying {
		if b.proposals[0].sequence == header.First {
			p.flying = slices.Delete(p.flying, i, i+1)
			p.heardOf = c.now
			return
		}
	}
}

// reviveOlderThan makes those wait again that flew in an earlier term than the one whose entries are being applied.
func (p *proposals) reviveOlderThan(term uint64) {
	if len(p.flying) == 0 || p.flying[0].term >= term {
		return
	}
	var again []proposal
	for len(p.flying) > 0 && p.flying[0].term < term {
		for _, q := range p.flying[0].proposals {
			again = append(again, q)
			p.waitingBytes += len(q.data)
			p.bound = p.bound || q.term != 0
		}
		p.flying = p.flying[1:]
	}
	p.waiting = append(again, p.waiting...)
	slices.SortFunc(p.waiting, func(a, b proposal) int { return int(int64(a.sequence - b.sequence)) })
}

// abandon forgets what flies, because a snapshot took the place of entries that this member will never see: nobody can tell
// whether they were among them. A new stream begins, or the leader would wait for a number that does not come.
func (p *proposals) abandon() []uint64 {
	var lost []uint64
	for _, b := range p.flying {
		for _, q := range b.proposals {
			lost = append(lost, q.sequence)
		}
	}
	p.flying = nil
	p.stream++
	p.number = 0
	return lost
}
