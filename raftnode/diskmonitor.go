package raftnode

import (
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// DiskFault is a way in which a member's disk fails to keep up without returning an error.
type DiskFault uint8

const (
	DiskOK          DiskFault = iota
	LogStalled                // a log write has been pending for an election timeout
	ApplyStalled              // a committed entry has waited as long for the state machine
	LogSlow                   // log writes have been much slower than the quorum's for as long
	SnapshotStalled           // a write of an incoming snapshot has been pending for five election timeouts
)

// DiskStatus is a member's view of its own disk.
type DiskStatus struct {
	Fault   DiskFault
	Latency time.Duration // of the operation at fault
	// Outpaced is set if there is a fault, and a quorum of other members writes much faster.
	Outpaced bool
}

// Err describes the fault, or returns nil.
func (s DiskStatus) Err() error {
	switch s.Fault {
	case LogStalled:
		return fmt.Errorf("the disk is stalled: a sync of the log has been pending for %v", s.Latency)
	case ApplyStalled:
		return fmt.Errorf("the disk is stalled or the member is overloaded: an entry has waited %v to be applied", s.Latency)
	case LogSlow:
		return fmt.Errorf("the disk is much slower than those of the other members: a sync of the log takes %v", s.Latency)
	case SnapshotStalled:
		return fmt.Errorf("the disk is stalled: a write of the leader's snapshot has been pending for %v", s.Latency)
	}
	return nil
}

// diskMonitor detects a disk that hangs or crawls. Raft cannot, because heartbeats and their
// responses do not wait for the disk.
//
// Each member measures its latency in ticks, so a request pays nothing for it, and reports it in
// its heartbeat responses. The leader derives the quorum's latency, which is that of the slowest
// member of the fastest quorum, and announces it in its heartbeats. A disk is slow only relative to
// that, so equally slow disks are no fault. docs/develop/decisions/0012-disk-stalls.md has the reasons.
type diskMonitor struct {
	status DiskStatus

	wrote     bool          // a log write has completed since the last tick
	writing   time.Duration // how long the current log write has been pending
	lastWrite time.Duration // how long the previous one took
	idle      time.Duration // how long no log write has been pending
	slowFor   time.Duration // the time spent in consecutive writes much slower than the quorum's

	awaited  uint64        // a sampled entry that is committed and durable
	waited   time.Duration // how long it has waited to be applied
	applying time.Duration // the longer of that and the previous sample's wait

	snapshotSteps atomic.Uint64 // counted by a snapshotReader; odd while the receiver uses the disk
	sampledSteps  uint64        // its value at the last tick
	receiving     time.Duration // how long it has had that odd value

	peers    map[uint64]time.Duration // on the leader: the latency that each follower reported
	quorum   time.Duration            // the quorum's latency, or noQuorum
	quorumAt int                      // on a follower: the tick at which the leader announced it
}

const (
	// noQuorum is the quorum's latency while it is unknown.
	noQuorum = time.Duration(math.MaxInt64)
	// slowFactor is how many times longer than the quorum's a slow write takes.
	slowFactor = 4
	// longStall is the number of election timeouts after which a pending write is not expected to
	// complete soon, and a completed one says nothing about the disk.
	longStall = 5
)

func (d *diskMonitor) tick(c *Core) {
	elapsed := c.cfg.TickInterval
	if c.alone {
		elapsed = c.heartbeatInterval() // see Node.clock
	}
	d.measureLog(c, elapsed)
	d.measureApply(c, elapsed)
	d.measureSnapshot(elapsed)
	d.updateQuorum(c)

	// The lower limit keeps scheduling noise between fast disks from counting.
	write := max(d.writing, d.lastWrite)
	if write < c.heartbeatInterval()*3/4 || write <= c.cfg.TickInterval || write/slowFactor <= d.quorum {
		d.slowFor = 0
	} else if d.writing > 0 {
		d.slowFor += elapsed
	}

	limit := c.electionTimeout()
	switch {
	case d.writing >= limit:
		d.status = DiskStatus{Fault: LogStalled, Latency: d.writing}
	case d.applying >= limit && !c.Restoring():
		d.status = DiskStatus{Fault: ApplyStalled, Latency: d.applying}
	case d.receiving >= longStall*limit: // one sync covers much data
		d.status = DiskStatus{Fault: SnapshotStalled, Latency: d.receiving}
	case d.slowFor >= limit:
		d.status = DiskStatus{Fault: LogSlow, Latency: write}
	default:
		d.status = DiskStatus{}
	}
	d.status.Outpaced = d.outpaces(c, d.status.Latency)
}

func (d *diskMonitor) measureLog(c *Core, elapsed time.Duration) {
	if d.wrote {
		d.wrote, d.lastWrite, d.writing, d.idle = false, d.writing, 0, 0
		if d.lastWrite >= c.electionTimeout() && c.appending == 0 {
			d.slowFor = 0 // a stall has ended
		}
	}
	if c.appending > 0 {
		d.writing, d.idle = d.writing+elapsed, 0
	} else if d.idle += elapsed; d.idle > longStall*c.electionTimeout() {
		d.lastWrite = 0
	}
}

// measureApply follows one entry at a time, so that a growing backlog of short applies counts too.
func (d *diskMonitor) measureApply(c *Core, elapsed time.Duration) {
	if c.applied.Index < d.awaited {
		d.waited += elapsed
		d.applying = max(d.applying, d.waited)
		return
	}
	d.awaited, d.waited, d.applying = c.applying, 0, d.waited
}

func (d *diskMonitor) measureSnapshot(elapsed time.Duration) {
	if steps := d.snapshotSteps.Load(); steps == d.sampledSteps && steps%2 == 1 {
		d.receiving += elapsed
	} else {
		d.sampledSteps, d.receiving = steps, 0
	}
}

func (d *diskMonitor) updateQuorum(c *Core) {
	if !c.leader.Leading {
		clear(d.peers)
		if c.now-d.quorumAt > c.cfg.ElectionTicks {
			d.quorum = noQuorum
		}
		return
	}
	d.peers[c.cfg.ID] = d.latency(c)
	voters := c.applied.ConfState.GetVoters()
	latencies := make([]time.Duration, 0, 8)
	for _, id := range voters {
		if c.active(id) {
			latencies = append(latencies, d.peers[id])
		}
	}
	slices.Sort(latencies)
	d.quorum, d.quorumAt = noQuorum, c.now
	if len(latencies) > len(voters)/2 {
		d.quorum = latencies[len(voters)/2]
	}
}

// latency is what this member reports. A completed write counts only briefly: after a stall of all
// disks, the members that have recovered must be seen as healthy even if nothing is written.
func (d *diskMonitor) latency(c *Core) time.Duration {
	pending := max(d.writing, d.applying, d.receiving)
	if d.idle > c.electionTimeout() {
		return pending
	}
	return max(pending, d.lastWrite)
}

// outpaces reports whether the quorum is clearly faster than a member with the given latency, and
// fast enough to complete an election. The factor allows for the age of the reports.
func (d *diskMonitor) outpaces(c *Core, latency time.Duration) bool {
	return d.quorum < c.electionTimeout() && d.quorum < latency/2
}

// stalled reports on the leader whether a member has a stall that the quorum does not share.
func (d *diskMonitor) stalled(c *Core, id uint64) bool {
	return d.peers[id] >= c.electionTimeout() && d.outpaces(c, d.peers[id])
}

// annotate adds a latency to an outgoing heartbeat or heartbeat response. Raft does not use their
// RejectHint, so older versions ignore it.
func (d *diskMonitor) annotate(c *Core, m *raftpb.Message) {
	switch {
	case m.GetType() == raftpb.MsgHeartbeatResp:
		m.RejectHint = new(uint64(d.latency(c).Milliseconds()))
	case m.GetType() == raftpb.MsgHeartbeat && d.quorum != noQuorum:
		m.RejectHint = new(uint64(d.quorum.Milliseconds()))
	}
}

// heard reads what annotate added. A follower of an older version counts as fast.
func (d *diskMonitor) heard(c *Core, m *raftpb.Message) {
	latency := time.Duration(min(m.GetRejectHint(), math.MaxUint32)) * time.Millisecond
	switch {
	case m.GetTerm() != c.leader.Term:
	case m.GetType() == raftpb.MsgHeartbeatResp && isMember(c.applied.ConfState, m.GetFrom()):
		d.peers[m.GetFrom()] = latency
	case m.GetType() == raftpb.MsgHeartbeat && m.RejectHint != nil:
		d.quorum, d.quorumAt = latency, c.now
	}
}
