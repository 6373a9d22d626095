package raftnode

import (
	"context"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// clock ticks the Core, schedules snapshots and request timeouts, and acts as the combiner when
// another goroutine has reached maxPasses.
//
// While the member is alone it has no heartbeat to send and no election to hold, so it ticks only
// once per heartbeat interval. Wake-ups are most of what an idle member costs.
func (n *Node) clock(ctx context.Context) error {
	n.setLive(true)
	defer n.setLive(false)
	ticker := time.NewTicker(n.cfg.TickInterval)
	defer ticker.Stop()
	timers := n.newTimers()
	slow := false
	for {
		n.combine()
		if alone := n.Alone(); alone != slow {
			slow = alone
			ticker.Reset(n.tickInterval(alone))
		}
		select {
		case <-ctx.Done():
			return nil
		case err := <-n.failed:
			return err
		case now := <-ticker.C:
			n.tick(now, &timers)
		case <-n.steps.wake:
		}
	}
}

func (n *Node) tickInterval(alone bool) time.Duration {
	if alone {
		return time.Duration(n.cfg.HeartbeatTicks) * n.cfg.TickInterval
	}
	return n.cfg.TickInterval
}

// timers holds the times at which the clock loop's periodic work is due.
type timers struct {
	save, shrinkCheck, expiry, release time.Time
	applied                            uint64 // the index at the last release; only steps use it
}

func (n *Node) newTimers() timers { return timers{save: n.now().Add(n.cfg.SnapshotInterval)} }

// tick queues a tick for the Core, and the periodic work that is due.
func (n *Node) tick(now time.Time, due *timers) {
	n.steps.put(func(c *Core) error {
		c.Tick()
		n.metrics.ticked(c, n.now())
		n.publishStatus()
		return nil
	})
	if now.After(due.save) {
		due.save = now.Add(n.cfg.SnapshotInterval)
		n.applies.put(func() error { return n.save(1) })
	}
	if now.After(due.shrinkCheck) {
		due.shrinkCheck = now.Add(time.Second)
		n.applies.put(n.saveIfShrunk)
	}
	if now.After(due.release) {
		due.release = now.Add(time.Minute)
		n.steps.put(func(c *Core) error {
			c.releaseLog(due.applied)
			due.applied = c.applied.Index
			return nil
		})
	}
	if now.After(due.expiry) {
		due.expiry = now.Add(expiryInterval)
		n.steps.put(func(*Core) error { n.expire(now); return nil })
	}
}

func (n *Node) setLive(live bool) {
	n.combiner.Lock()
	defer n.combiner.Unlock()
	n.live = live
}

// expiryInterval is how often the deadlines of Submit and ReadIndexAsync are checked, and therefore
// how late a timeout may be reported.
const expiryInterval = 200 * time.Millisecond

// appendLoop writes all queued appends to the log with one fsync (group commit). It first runs a
// combining pass, so that the proposals that have arrived become an entry of the same write.
func (n *Node) appendLoop(ctx context.Context) error {
	var responses []*raftpb.Message
	for n.awaitWork(ctx, n.appends.wake) {
		if n.steps.proposed.Load() {
			n.queueStep(func(*Core) error { return nil })
		}
		appends := n.appends.take()
		if len(appends) == 0 {
			continue
		}
		if err := n.storage.Append(appends); err != nil {
			return err // the responses are never sent, so none of these appends is acknowledged
		}
		for _, m := range appends {
			responses = appendResponses(responses[:0], m, n.cfg.ID)
			n.network.Send(responses)
			if meta := m.GetSnapshot().GetMetadata(); meta.GetIndex() != 0 {
				n.applies.put(func() error { return n.restore(meta) }) // queued ahead of the entries that follow
			}
		}
		n.queueStep(func(c *Core) error {
			for _, m := range appends {
				c.Appended(m)
			}
			return nil
		})
	}
	return nil
}

// applyLoop owns the state machine.
func (n *Node) applyLoop(ctx context.Context) error {
	for n.awaitWork(ctx, n.applies.wake) {
		for _, f := range n.applies.take() {
			if ctx.Err() != nil {
				return nil
			}
			if err := f(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *Node) apply(m *raftpb.Message) error {
	results, err := n.storage.Apply(m.GetEntries(), n.session, nil)
	if err != nil {
		return err
	}
	if len(results) > 0 {
		n.cfg.Together(func() {
			for _, r := range results {
				n.writes.finish(r.Sequence, r)
			}
		})
	}
	for _, e := range m.GetEntries() {
		n.logged += entryBytes(e)
	}
	n.queueStep(func(c *Core) error { return c.Applied(m) })
	if !isMember(n.storage.applied.ConfState, n.cfg.ID) {
		return ErrRemoved
	}
	if n.savedBytes > n.cfg.SnapshotBytes/16 && n.logged < n.savedBytes {
		return nil // Many small entries are no reason to write a large state again.
	}
	return n.save(n.cfg.SnapshotEntries)
}
