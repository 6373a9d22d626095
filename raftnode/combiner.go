package raftnode

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/internal/loglimit"
)

// runStep runs f as a step and waits until it has run. After an error, f may still run.
func (n *Node) runStep(ctx context.Context, f func(*Core)) error {
	done := make(chan struct{}, 1)
	n.queueStep(func(c *Core) error { f(c); done <- struct{}{}; return nil })
	_, err := receive(ctx, n, done)
	return contextError(err)
}

// queueStep queues a step and tries to become the combiner. The step runs before queueStep returns,
// unless another goroutine is the combiner.
func (n *Node) queueStep(step func(*Core) error) {
	n.steps.put(step)
	n.combine()
}

// maxPasses is the number of combining passes that a goroutine makes before it hands the remaining
// steps to the clock loop. It keeps one caller from serving the others indefinitely.
const maxPasses = 4

// combine becomes the combiner if there are urgent steps and the lock is free.
//
// No step is left behind when TryLock fails. The caller queued its step before trying the lock, and
// the combiner checks the queue again after unlocking, so the combiner sees that step.
func (n *Node) combine() {
	for passes := 0; n.steps.hasUrgent(); passes++ {
		if passes == maxPasses {
			n.steps.notify()
			return
		}
		if !n.combiner.TryLock() {
			return
		}
		live := n.live
		if live {
			if err := n.combineOnce(); err != nil {
				n.live = false
				n.failed <- err
			}
		}
		n.combiner.Unlock()
		if !live {
			return
		}
	}
}

// combineOnce is one combining pass: it runs all queued steps and dispatches the resulting Ready. The
// caller holds n.combiner.
func (n *Node) combineOnce() (err error) {
	// Raft panics when one of its invariants is violated, for example by a log that lost entries.
	// Stop only this member, because the process may be running other components.
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("raft panicked: %v\n%s", r, debug.Stack())
		}
	}()
	steps := n.steps.take()
	for _, step := range steps {
		if err := step(n.core); err != nil {
			return err
		}
	}
	n.steps.reuse(steps)
	ready := n.core.Ready()
	n.alone.Store(n.core.Alone()) // before dispatch, so before any peer hears of this pass
	n.dispatch(ready)
	n.steps.setDeferred(n.core.deferrals())
	return nil
}

func (n *Node) dispatch(ready Ready) {
	n.network.Send(ready.Messages)
	if slices.ContainsFunc(ready.Appends, urgent) {
		n.appends.put(ready.Appends...)
	} else {
		n.appends.add(ready.Appends...)
	}
	for _, m := range ready.Applies {
		n.applies.put(func() error { return n.apply(m) })
	}
	for _, m := range ready.Snapshots {
		n.applies.put(func() error { return n.sendSnapshot(m) })
	}
	if reads := ready.Reads; len(reads) > 0 {
		n.spawn(func() error { // the callbacks may do slow reads, so keep them off the combiner
			n.cfg.Together(func() {
				for _, sequence := range reads {
					n.reads.finish(sequence, Result{})
				}
			})
			return nil
		})
	}
	for _, sequence := range ready.Lost {
		n.metrics.failed.Inc()
		n.writes.finish(sequence, Result{Err: kv.ErrTimeout})
	}
	for _, sequence := range ready.Void {
		n.writes.finish(sequence, Result{Err: ErrNotLeader})
	}
	if l := ready.Leadership; l != nil {
		n.changeLeader(*l)
	}
}

// urgent reports whether anything waits for an append. An append that only advances the commit
// index is written with the next entries.
func urgent(m *raftpb.Message) bool {
	return len(m.GetEntries()) > 0 || len(m.GetResponses()) > 0 || m.GetSnapshot() != nil || mustSync(m)
}

func (n *Node) changeLeader(l Leadership) {
	n.publishStatus()
	before := n.leader
	n.leader = l
	if l.Leader != before.Leader {
		n.cfg.Logger.Info("raft: leader changed", "member", hexid.ID(n.cfg.ID), "leader", hexid.ID(l.Leader), "term", l.Term)
		if l.Leader != 0 {
			n.metrics.leaderChanges.Inc()
		}
	}
	if n.cfg.OnLeaderChange != nil && (l.Leader != before.Leader || l.Leader != 0 && l.Term != before.Term) {
		n.cfg.OnLeaderChange()
	}
	if n.cfg.OnLeader != nil && (l.Leading != before.Leading || l.Leading && l.Term != before.Term) {
		n.cfg.OnLeader(l.Leading, l.Term)
	}
}

func (n *Node) publishStatus() {
	s := n.core.Status()
	n.status.Store(&s)
	n.logDisk(s.Disk)
}

// logDisk logs a fault of the disk when it begins, at intervals while it lasts, and when it ends.
func (n *Node) logDisk(disk DiskStatus) {
	switch {
	case disk.Fault != DiskOK && n.now().Sub(n.diskLogged) >= loglimit.Interval:
		n.diskLogged, n.diskWarned = n.now(), true
		n.cfg.Logger.Warn("raft: slow disk", "member", hexid.ID(n.cfg.ID), "reason", disk.Err().Error())
	case disk.Fault == DiskOK && n.diskWarned:
		n.diskWarned = false
		n.cfg.Logger.Info("raft: the disk has recovered", "member", hexid.ID(n.cfg.ID))
	}
}
