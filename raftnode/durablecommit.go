package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// durableCommit makes the leader of two voters sync its commit index before a membership change
// takes effect anywhere. A commit index can usually be relearned from a quorum. But if the other
// voter has learned of its removal and left, a leader that lost power would wait for it forever.
type durableCommit struct {
	awaited *raftpb.Message   // the append with the commit index; nil if none
	held    []*raftpb.Message // applies, and messages to peers
}

// maxHeld bounds the held messages to peers, which may be lost. Raft bounds the applies.
const maxHeld = 1024

// mustSync reports whether an append has to be synced even if it changes only the commit index.
func mustSync(m *raftpb.Message) bool { return len(m.GetContext()) > 0 }

// begin starts to hold messages if rd commits such a change.
func (d *durableCommit) begin(c *Core, rd *raft.Ready) {
	isChange := func(e *raftpb.Entry) bool { return e.GetType() == raftpb.EntryConfChange }
	if len(c.applied.ConfState.GetVoters()) != 2 || !c.leader.Leading || !slices.ContainsFunc(rd.CommittedEntries, isChange) {
		return
	}
	for _, m := range rd.Messages {
		if m.GetTo() == raft.LocalAppendThread {
			m.Context, d.awaited = []byte("sync"), m
		}
	}
}

// hold reports whether it has taken a message.
func (d *durableCommit) hold(m *raftpb.Message) bool {
	if d.awaited == nil || m.GetTo() == raft.LocalAppendThread || m.GetType() == raftpb.MsgSnap {
		return false
	}
	if len(d.held) < maxHeld || m.GetTo() == raft.LocalApplyThread {
		d.held = append(d.held, m)
	}
	return true
}

// appended releases the messages once their append is durable.
func (d *durableCommit) appended(c *Core, m *raftpb.Message) {
	if m == d.awaited {
		held := d.held
		*d = durableCommit{}
		c.collect(raft.Ready{Messages: held})
	}
}
