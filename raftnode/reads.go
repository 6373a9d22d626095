package raftnode

import (
	"encoding/binary"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// reads implements batched ReadIndex. It requests the leader's commit index once for all queued
// reads, and releases them when the state machine has applied that index.
//
// The leader must confirm its leadership with a quorum before it responds. One confirmation covers
// its own reads and the queued requests of all other members.
//
// A read joins a batch before the request is sent, never after. Raft may drop a request if there is
// no leader, a message is lost or the term changes. This member's reads are then requeued. Requests
// from other members are discarded, because their senders retry.
type reads struct {
	session uint64 // part of the request, so that responses to an earlier run are ignored
	number  uint64
	waiting []uint64
	others  []*raftpb.Message // on the leader: ReadIndex requests from other members
	asked   []readBatch
	known   []readBatch // read index known; waiting for the state machine to reach it
}

type readBatch struct {
	number uint64
	ids    []uint64
	others []*raftpb.Message
	term   uint64
	tick   int
	index  uint64
}

// maxAsked is the number of ReadIndex requests that may be in flight. With two, a read that just
// missed a request need not wait for its response.
const maxAsked = 2

// maxOthers bounds the queued requests from other members. Each member has few in flight.
const maxOthers = 1024

// take queues another member's ReadIndex request for the next batch.
func (r *reads) take(question *raftpb.Message) {
	if len(r.others) < maxOthers {
		r.others = append(r.others, question)
	}
}

// postponed reports whether a new read would have to wait before its request can be sent.
func (r *reads) postponed(c *Core) bool {
	return len(r.asked) >= maxAsked || c.leader.Leader == 0 || !c.knowsCommit()
}

func (r *reads) flush(c *Core) {
	if !c.leader.Leading {
		r.others = nil
	}
	if len(r.waiting)+len(r.others) == 0 || r.postponed(c) {
		return
	}
	r.number++
	r.asked = append(r.asked, readBatch{number: r.number, ids: r.waiting, others: r.others, term: c.leader.Term, tick: c.now})
	r.waiting, r.others = nil, nil
	question := binary.LittleEndian.AppendUint64(nil, r.session)
	c.raft.ReadIndex(binary.LittleEndian.AppendUint64(question, r.number))
}

// knowsCommit returns false if this member is a leader that may not yet know everything that
// earlier leaders committed. It knows once it has applied an entry of its own term. Raft itself
// waits for such an entry before serving a read, except with a single voter, which after a restart
// would respond with the possibly stale commit index from its disk.
func (c *Core) knowsCommit() bool {
	l := c.leadership()
	return !l.Leading || c.applied.Term == l.Term
}

// tick requeues the reads whose request was sent in an earlier term or has timed out.
func (r *reads) tick(c *Core) {
	for len(r.asked) > 0 && (r.asked[0].term != c.leader.Term || c.now-r.asked[0].tick > 2*c.cfg.HeartbeatTicks) {
		r.waiting = append(r.waiting, r.asked[0].ids...)
		r.asked = r.asked[1:]
	}
}

func (r *reads) confirmed(c *Core, answer raft.ReadState) {
	if len(answer.RequestCtx) != 16 || binary.LittleEndian.Uint64(answer.RequestCtx) != r.session {
		return
	}
	number := binary.LittleEndian.Uint64(answer.RequestCtx[8:])
	i := slices.IndexFunc(r.asked, func(b readBatch) bool { return b.number == number })
	if i < 0 {
		return // the batch was requeued in the meantime
	}
	b := r.asked[i]
	b.index = answer.Index
	r.asked = slices.Delete(r.asked, i, i+1)
	for _, q := range b.others {
		c.ready.Messages = append(c.ready.Messages, &raftpb.Message{
			Type: raftpb.MsgReadIndexResp.Enum(), From: &c.cfg.ID, To: q.From, Term: &b.term, Index: &b.index, Entries: q.GetEntries(),
		})
	}
	r.known = append(r.known, b)
	r.applied(c)
}

func (r *reads) applied(c *Core) {
	r.known = slices.DeleteFunc(r.known, func(b readBatch) bool {
		if b.index > c.applied.Index {
			return false
		}
		c.ready.Reads = append(c.ready.Reads, b.ids...)
		return true
	})
}
