package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/raftnode"
)

// faulty reports whether faults of all kinds are being injected.
func (w *World) faulty() bool { return !w.recovering && !w.profile.faultless && !w.cfg.Hangs }

func (w *World) startFaults() {
	if w.cfg.Hangs {
		w.after(firstElection, w.nextHang)
	}
	if !w.faulty() {
		return
	}
	w.repeatedly(w.profile.crashEvery, func() {
		victims := w.present()
		if w.rnd.IntN(10) > 0 { // otherwise all members lose power
			victims = []*member{w.randomMember()}
		}
		middle := w.rnd.IntN(2) == 0
		for _, m := range victims {
			switch {
			case m.run == nil:
			case middle:
				m.disk.cutIn = 1 + w.rnd.IntN(20)
			default:
				m.run.die("loses power")
			}
		}
	})
	w.repeatedly(w.profile.diskEvery, func() {
		m := w.randomMember()
		if w.rnd.IntN(2) == 0 {
			m.disk.failIn, m.disk.failure = 1+w.rnd.IntN(20), syscall.EIO
			return
		}
		w.note("the disk of %v is full", m)
		m.disk.fill()
		w.after(w.exponential(time.Second), func() { m.disk.repair() })
	})
	w.repeatedly(w.profile.cutEvery, w.partition)
	w.repeatedly(10*time.Second, func() { w.injectHang(w.randomHang(), w.randomMember(), w.exponential(2*time.Second)) })
	w.repeatedly(w.profile.pauseEvery, func() {
		if p := w.randomProcess(); p != nil && p.paused <= w.now {
			pause := w.exponential(time.Second)
			p.paused = w.now + pause
			if w.rnd.IntN(2) == 0 { // the machine is suspended, and so is its clock
				p.clock.suspended += pause
			}
			w.note("%v pauses until %v", p, p.paused)
		}
	})
	w.repeatedly(w.profile.transferEvery, func() {
		if p := w.randomProcess(); p != nil {
			p.later(0, func() {
				p.node.Step(func(c *raftnode.Core) { w.note("%v transfers leadership: %v", p, c.Transfer(0)) })
			})
		}
	})
}

// crashVoter injects the worst fault after a vote: the voter loses power, and the candidate is
// isolated. If the vote was not durable, a second leader can be elected in the same term.
func (w *World) crashVoter(voter *process, elected *member) {
	voter.later(w.exponential(w.profile.delay), func() {
		if !w.recovering {
			voter.die("loses power after its vote")
		}
	})
	if w.rnd.IntN(2) == 0 {
		w.after(w.exponential(2*w.profile.delay), func() {
			if !w.recovering {
				w.isolate(elected)
			}
		})
	}
}

func (w *World) repeatedly(mean time.Duration, f func()) {
	w.after(w.exponential(mean), func() {
		if !w.recovering {
			f()
			w.repeatedly(mean, f)
		}
	})
}

// present returns the machines that are members, or believe that they are.
func (w *World) present() []*member {
	return slices.DeleteFunc(slices.Clone(w.members), func(m *member) bool { return m.gone || m.id == 0 })
}

// randomMember returns one of them.
func (w *World) randomMember() *member {
	all := w.present()
	return all[w.rnd.IntN(len(all))]
}

// randomProcess returns a random member's process, or nil if that member is down.
func (w *World) randomProcess() *process { return w.randomMember().run }

// ask runs do on a random member and passes the result to then, or errGaveUp on a timeout.
func (w *World) ask(what string, do func(*process) error, then func(error)) {
	p := w.randomProcess()
	if p == nil {
		w.after(w.exponential(100*time.Millisecond), func() { then(errGaveUp) })
		return
	}
	w.note("%v: %s", p, what)
	asked, finished := w.now, false
	finish := func(err error) {
		if !finished {
			finished = true
			w.note("%v: %s: %v", p, what, err)
			w.checkAvailable(what, asked, err)
			then(err)
		}
	}
	p.spawn(func() { finish(do(p)) })
	w.after(3*w.clientTimeout(), func() { finish(errGaveUp) })
}

// stopFaults starts the recovery phase. Every member must then serve requests, and all leases must
// expire.
func (w *World) stopFaults() {
	w.note("the faults stop")
	w.recovering = true
	clear(w.cut)
	for _, m := range w.members {
		m.disk.repair()
		m.off = false
	}
	for _, m := range w.present() {
		m.start()
		w.probe(m)
	}
	w.after(w.leaseBound(), func() {
		if n := w.checker.model.Leases(); n > 0 {
			w.fail("%d leases have not ended %v after the last renewal: %s", n, w.leaseBound(), w.describe())
		}
	})
}

// warmUp is the time that a new cluster gets to elect its first leader.
const warmUp = 10 * time.Second

// checkAvailable fails a run without faults if a request that was sent after the warm-up timed out
// or took longer than the member's request timeout.
func (w *World) checkAvailable(what string, sent time.Duration, err error) {
	if !w.profile.faultless || sent < warmUp || errors.Is(err, kv.ErrStopped) { // stopped: the run is over
		return
	}
	if took := w.now - sent; unknown(err) || notApplied(err) || took > requestTimeout {
		w.fail("%s took %v and returned %v, although there are no faults", what, took, err)
	}
}

// probe is the liveness check. It retries until one member has served a write and then a
// linearizable read.
func (w *World) probe(m *member) {
	m.probing = true
	again := func() { w.after(100*time.Millisecond, func() { w.probe(m) }) }
	if m.run != nil && m.run.orphaned() {
		m.run.leave("is turned off: it was removed, and nobody can tell it")
	}
	if m.gone || m.id == 0 {
		m.probing = false
		return
	}
	if m.run == nil || w.source.following {
		again()
		return
	}
	w.writeAndRead(m, func(err error) {
		if err != nil {
			again()
			return
		}
		m.probing = false
		w.report.Recovery = max(w.report.Recovery, w.now-faultTime)
	})
}

// orphaned reports whether a member was removed while it was down, and knows no current member that
// could tell it.
func (p *process) orphaned() bool {
	listed := p.w.listedAs(func(membership.Member) bool { return true })
	return !slices.ContainsFunc(listed, func(m *member) bool { return m == p.member || p.locate(m.id) != nil })
}

// newest returns the running process that has applied most.
func (w *World) newest() *process {
	var newest *process
	for _, m := range w.members {
		if m.run != nil && (newest == nil || m.run.machine.Applied() > newest.machine.Applied()) {
			newest = m.run
		}
	}
	return newest
}

// converged reports whether all members run and have applied the same entries, and nothing is pending.
func (w *World) converged() bool {
	if w.open > 0 || w.checker.model.Leases() > 0 {
		return false
	}
	for _, m := range w.members {
		if m.probing {
			return false
		}
	}
	for _, a := range w.watchClients {
		for _, c := range a.watchers {
			if c.model.Next != w.checker.model.Revision()+1 {
				return false
			}
		}
	}
	newest := w.newest()
	if newest == nil || !w.autopilotIdle() {
		return false
	}
	for _, m := range w.listed() {
		if m == nil || m.run == nil || m.run.machine.Applied() != newest.machine.Applied() {
			return false
		}
	}
	return true
}

// listed returns the machines on the newest member list. It returns a nil member if one of them has
// not joined yet.
func (w *World) listed() []*member {
	var all []*member
	for _, listed := range w.newest().sim.Members().Members {
		i := slices.IndexFunc(w.members, func(m *member) bool { return m.id == listed.ID })
		if i < 0 {
			return []*member{nil}
		}
		all = append(all, w.members[i])
	}
	return all
}

func (w *World) describe() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d requests and %d leases open", w.open, w.checker.model.Leases())
	for _, m := range w.members {
		if m.run == nil {
			fmt.Fprintf(&b, "; %v is down (permanently: %v)", m, m.gone)
		} else {
			fmt.Fprintf(&b, "; %v, still being probed: %v, is %x: %+v", m, m.probing, m.id, m.run.node.Status())
		}
	}
	return b.String()
}

// checkConverged compares the members' final state with the model.
func (w *World) checkConverged() {
	reference := w.checker.model
	want := reference.Keys(reference.Revision())
	var first uint32
	for _, m := range w.listed() {
		hash, revision, _, err := m.run.machine.data.HashKV(0)
		if err != nil {
			w.fail("hash of %v: %w", m, err)
			return
		}
		if first == 0 {
			first = hash
		}
		if hash != first || revision != reference.Revision() {
			w.fail("in the end %v has the hash %x at revision %d, another one has %x, and the newest is %d", m, hash, revision, first, reference.Revision())
		}
		got, err := m.run.machine.data.Range(&kv.RangeRequest{Span: kv.Prefix(nil)})
		if err != nil {
			w.fail("read all of %v: %w", m, err)
			return
		}
		if len(got.KVs) != len(want) {
			w.fail("in the end %v has %d keys, not %d", m, len(got.KVs), len(want))
		}
		for _, k := range got.KVs {
			if diff := difference(want[string(k.Key)], k); diff != "" {
				w.fail("the data of %v differs from the model (-):\n%s", m, diff)
			}
		}
	}
}
