package raftnode

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/xebec-io/xebec/internal/hexid"
)

// Transfer starts a leadership transfer to a voter. If to is 0, it picks an active voter whose disk
// is not stalled. It returns false if this member is not the leader or there is no candidate.
func (c *Core) Transfer(to uint64) bool {
	return c.transferTo(func(id uint64) bool { return to == id || to == 0 && c.active(id) && !c.disk.stalled(c, id) }) != 0
}

// transferTo starts a transfer to the eligible voter with the longest log, preferring connected
// ones. It returns that voter, or 0.
func (c *Core) transferTo(eligible func(id uint64) bool) (best uint64) {
	if !c.leadership().Leading {
		return 0
	}
	var match uint64
	connected := false // best is connected; a member that just stopped still counts as active
	c.raft.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		candidate := id != c.cfg.ID && kind == raft.ProgressTypePeer && eligible(id)
		follows := p.State == tracker.StateReplicate
		if candidate && (best == 0 || follows && !connected || follows == connected && p.Match > match) {
			best, match, connected = id, p.Match, follows
		}
	})
	if best != 0 {
		c.raft.TransferLeader(best)
	}
	return best
}

// transferIfStalled gives up leadership when a quorum of other members would do better. The
// transfer needs nothing from this member's disk.
//
// It also does so when the voters that this leader reaches have been unable to commit for a long
// time. Its heartbeats keep them from electing another leader, which might reach a healthy quorum.
func (c *Core) transferIfStalled() {
	d, limit := &c.disk, c.electionTimeout()
	stuck := d.quorum != noQuorum && d.quorum >= longStall*limit && c.now-c.led >= longStall*c.cfg.ElectionTicks && c.missesVoter()
	if !d.status.Outpaced && !stuck || c.now < c.transferAfter {
		return
	}
	to := c.transferTo(func(id uint64) bool { return c.active(id) && d.peers[id] <= d.quorum && d.peers[id] < limit })
	if to == 0 {
		return
	}
	// A transfer that fails blocks proposals for an election timeout. They get as long before the
	// next attempt.
	c.transferAfter = c.now + 2*c.cfg.ElectionTicks
	c.cfg.Logger.Warn("raft: transferring leadership because of a slow disk", "member", hexid.ID(c.cfg.ID), "to", hexid.ID(to),
		"latency", d.latency(c).String(), "quorum_latency", d.quorum.String())
}

// missesVoter reports whether some voter does not respond to this leader.
func (c *Core) missesVoter() bool {
	return slices.ContainsFunc(c.applied.ConfState.GetVoters(), func(id uint64) bool { return !c.active(id) })
}
