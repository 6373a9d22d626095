package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// failureDetector is a failure detector for the leader. It starts an election early, without
// waiting for the election timeout, when the connection to the leader breaks or this member has
// just started.
//
// Followers reject a pre-vote while they believe that there is a leader, so each follower that lost
// its connection first calls ForgetLeader. If the leader is in fact alive, the other followers have
// not forgotten it, the pre-vote fails, and the next heartbeat restores the leader without changing
// any term. Followers campaign one after another in ID order to avoid a split vote. There is only
// one attempt. If it fails, raft's election timeout takes over.
type failureDetector struct {
	active bool
	leader uint64 // the suspected leader; 0 if none was known
	ticks  int
}

const (
	graceTicks   = 2 // a leader that is heard from within this time causes no election
	staggerTicks = 3 // delay between candidates; enough for a pre-vote in one data centre
)

func (s *failureDetector) disconnected(c *Core, peer uint64) {
	if l := c.leadership(); l.Leader == peer && !l.Leading {
		*s = failureDetector{active: true, leader: peer}
	}
}

func (s *failureDetector) heard(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgHeartbeat {
		s.active = s.active && s.leader != 0 && s.leader != m.GetFrom()
	}
}

func (s *failureDetector) tick(c *Core) {
	if !s.active {
		return
	}
	if l := c.leadership(); l.Leader != 0 && l.Leader != s.leader {
		s.active = false
		return
	}
	s.ticks++
	if s.ticks == graceTicks {
		_ = c.raft.ForgetLeader() // fails only for lease-based reads, which we do not use
	}
	rank, voter := 0, false
	for _, id := range c.applied.ConfState.GetVoters() {
		if id < c.cfg.ID && id != s.leader {
			rank++
		}
		voter = voter || id == c.cfg.ID
	}
	if s.ticks > graceTicks+rank*staggerTicks {
		s.active = false
		if voter && c.raft.BasicStatus().RaftState == raft.StateFollower {
			_ = c.raft.Campaign() // raft ignores this if the member may not campaign
		}
	}
}
