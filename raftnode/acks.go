package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// acks drops a follower's MsgAppResp if it repeats the previous one.
//
// The leader announces each new commit index in an empty MsgApp, which raft acknowledges like any
// other. That acknowledgement tells the leader nothing new, but it wakes the append loop, the
// sender and the leader: nearly half of the messages of a round.
//
// The leader also sends an empty MsgApp after a heartbeat, if it suspects that an acknowledgement
// was lost. A repetition is therefore dropped only until the tick after the original.
type acks struct {
	term, index uint64
	tick        int
}

// filter removes the repetitions from the responses of an append.
func (a *acks) filter(c *Core, m *raftpb.Message) {
	m.Responses = slices.DeleteFunc(m.Responses, func(r *raftpb.Message) bool {
		if r.GetType() != raftpb.MsgAppResp || r.GetTo() == c.cfg.ID {
			return false
		}
		if r.GetReject() {
			*a = acks{} // the leader will probe, and wait for the response
			return false
		}
		if r.GetTerm() == a.term && r.GetIndex() == a.index && c.now-a.tick <= 1 {
			return true
		}
		*a = acks{r.GetTerm(), r.GetIndex(), c.now}
		return false
	})
}
