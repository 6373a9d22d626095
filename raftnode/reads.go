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
// With up to three voters, a follower's request needs no confirmation if it carries the leader's
// term. The two are a quorum, and both were in that term after the reads began, so no later leader
// can have committed anything before them. Such a read takes one round trip instead of two.
//
// A read joins a batch before the request is sent, never after. A response therefore confirms its
// own batch and all earlier ones.
//
// A request without a response after two heartbeat intervals is overdue. It may have been lost, so
// another request follows. But the round trip may simply be that long, so the batch stays in flight
// and its late response counts. When the term changes, this member's reads are requeued. Requests
// from other members are discarded then, because their senders retry.
type reads struct {
	session   uint64 // part of the request, so that responses to an earlier run are ignored
	number    uint64
	waiting   []uint64
	forwarded []*raftpb.Message // on the leader: ReadIndex requests from other members
	inFlight  []readBatch       // in flight, oldest first
	applying  []readBatch       // read index known; waiting for the state machine to reach it
}

type readBatch struct {
	number    uint64
	ids       []uint64
	forwarded []*raftpb.Message
	term      uint64
	tick      int
	index     uint64
}

const (
	// maxInFlightReads is the number of ReadIndex requests that may be in flight without being
	// overdue. With two, a read that just missed a request need not wait for its response.
	maxInFlightReads = 2
	// maxOverdue bounds all requests in flight. They span at least 32 heartbeat intervals, which is
	// longer than any round trip at which a leader can stay elected.
	maxOverdue = 32
)

func (b *readBatch) overdue(c *Core) bool { return c.now-b.tick > 2*c.cfg.HeartbeatTicks }

// maxForwardedReads bounds the queued requests from other members. Each member has few in flight.
const maxForwardedReads = 1024

// requestBytes is the size of a request's context: session, number and the sender's term. Older
// versions send no term.
const requestBytes = 3 * 8

// take responds to another member's ReadIndex request, or queues it for the next batch.
func (r *reads) take(c *Core, request *raftpb.Message) {
	status, voters, context := c.raft.BasicStatus(), c.applied.ConfState.GetVoters(), request.GetEntries()[0].GetData()
	sameTerm := len(context) == requestBytes && binary.LittleEndian.Uint64(context[16:]) == status.GetTerm()
	quorum := len(voters) <= 3 && slices.Contains(voters, request.GetFrom()) && slices.Contains(voters, c.cfg.ID)
	if sameTerm && quorum {
		r.respond(c, request, status.GetTerm(), status.GetCommit())
	} else if len(r.forwarded) < maxForwardedReads {
		r.forwarded = append(r.forwarded, request)
	}
}

func (r *reads) respond(c *Core, request *raftpb.Message, term, index uint64) {
	c.ready.Messages = append(c.ready.Messages, &raftpb.Message{
		Type: raftpb.MsgReadIndexResp.Enum(), From: &c.cfg.ID, To: request.From, Term: &term, Index: &index, Entries: request.GetEntries(),
	})
}

// deferred reports whether a new read would have to wait before its request can be sent.
func (r *reads) deferred(c *Core) bool {
	busy := len(r.inFlight) >= maxInFlightReads && !r.inFlight[len(r.inFlight)-maxInFlightReads].overdue(c)
	return busy || c.leader.Leader == 0 || !c.knowsCommit()
}

func (r *reads) flush(c *Core) {
	if !c.leader.Leading {
		r.forwarded = nil
	}
	retry := len(r.inFlight) > 0 && r.inFlight[len(r.inFlight)-1].overdue(c)
	if len(r.waiting)+len(r.forwarded) == 0 && !retry || r.deferred(c) {
		return
	}
	r.number++
	r.inFlight = append(r.inFlight, readBatch{number: r.number, ids: r.waiting, forwarded: r.forwarded, term: c.leader.Term, tick: c.now})
	r.waiting, r.forwarded = nil, nil
	id := binary.LittleEndian.AppendUint64(nil, r.session)
	id = binary.LittleEndian.AppendUint64(id, r.number)
	c.raft.ReadIndex(binary.LittleEndian.AppendUint64(id, c.leader.Term))
}

// knowsCommit returns false if this member is a leader that may not yet know everything that
// earlier leaders committed. It knows once it has applied an entry of its own term. Raft itself
// waits for such an entry before serving a read, except with a single voter, which after a restart
// would respond with the possibly stale commit index from its disk.
func (c *Core) knowsCommit() bool {
	l := c.leadership()
	return !l.Leading || c.applied.Term == l.Term
}

// tick requeues the reads whose request was sent in an earlier term or exceeds maxOverdue.
func (r *reads) tick(c *Core) {
	for len(r.inFlight) > 0 && (r.inFlight[0].term != c.leader.Term || len(r.inFlight) > maxOverdue) {
		r.waiting = append(r.waiting, r.inFlight[0].ids...)
		r.inFlight = r.inFlight[1:]
	}
}

func (r *reads) confirmed(c *Core, response raft.ReadState) {
	if len(response.RequestCtx) != requestBytes || binary.LittleEndian.Uint64(response.RequestCtx) != r.session {
		return
	}
	number := binary.LittleEndian.Uint64(response.RequestCtx[8:])
	i := slices.IndexFunc(r.inFlight, func(b readBatch) bool { return b.number == number })
	if i < 0 {
		return // a later response has confirmed the batch, or it was requeued
	}
	for _, b := range r.inFlight[:i+1] {
		b.index = response.Index
		for _, request := range b.forwarded {
			r.respond(c, request, b.term, b.index)
		}
		r.applying = append(r.applying, b)
	}
	r.inFlight = slices.Delete(r.inFlight, 0, i+1)
	r.applied(c)
}

func (r *reads) applied(c *Core) {
	r.applying = slices.DeleteFunc(r.applying, func(b readBatch) bool {
		if b.index > c.applied.Index {
			return false
		}
		c.ready.Reads = append(c.ready.Reads, b.ids...)
		return true
	})
}
