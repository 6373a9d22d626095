package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// Status is a member's view of the cluster.
type Status struct {
	ID      uint64
	Leader  uint64 // 0: none known
	Term    uint64
	Commit  uint64
	Applied uint64
	// Voters and Learners as this member has applied them.
	Voters, Learners []uint64
	// Peers is the replication progress of each member, including this one. It is set only on the
	// leader.
	Peers map[uint64]PeerStatus
	Disk  DiskStatus
	// LastIndex and LastTerm identify the last entry of the log.
	LastIndex, LastTerm uint64
}

// PeerStatus is what the leader knows of a member.
type PeerStatus struct {
	Match    uint64 // the highest index that the member has on disk
	Active   bool   // it responded within the last election timeout
	Snapshot bool   // it is being sent a snapshot
	Learner  bool
	// Silence is the number of ticks since the member last responded. It restarts with each new
	// leader, which cannot know the earlier history, and with each conf change for that member. It
	// does not grow while the leader itself is stalled.
	Silence int
	// Stalled is set if the member reports a stall of its disk that the quorum does not share.
	Stalled bool
}

// active reports whether a member has responded within the last election timeout. Raft's
// RecentActive is not used because it is reset at every election timeout, and then briefly reports
// all members as inactive.
func (c *Core) active(id uint64) bool {
	at, ever := c.respondedAt[id]
	return id == c.cfg.ID || ever && c.now-at <= c.cfg.ElectionTicks
}

// silence returns the number of ticks for which a member has not responded to this leader.
func (c *Core) silence(id uint64) int {
	if id == c.cfg.ID {
		return 0
	}
	return c.now - max(c.respondedAt[id], c.expected[id], c.led)
}

// Status returns the member's current status.
func (c *Core) Status() Status {
	basic := c.raft.BasicStatus()
	s := Status{
		ID: c.cfg.ID, Leader: basic.Lead, Term: basic.GetTerm(), Commit: basic.GetCommit(), Applied: c.applied.Index,
		Voters: c.applied.ConfState.GetVoters(), Learners: c.applied.ConfState.GetLearners(), Disk: c.disk.status,
	}
	s.LastIndex = c.log.last()
	s.LastTerm, _ = c.log.Term(s.LastIndex) // The log has it.
	if basic.RaftState == raft.StateLeader {
		s.Peers = make(map[uint64]PeerStatus)
		c.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
			s.Peers[id] = PeerStatus{
				Match: p.Match, Active: c.active(id), Silence: c.silence(id), Learner: p.IsLearner, Snapshot: p.State == tracker.StateSnapshot,
				Stalled: c.disk.stalled(c, id),
			}
		})
	}
	return s
}
