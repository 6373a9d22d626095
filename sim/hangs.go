package sim

import (
	"time"

	"github.com/xebec-io/xebec/raftnode/transport"
)

// This file has the faults that return no error. A world with Config.Hangs has only these, one at a
// time and mostly at the leader. Other worlds mix them with all others.

// drag delays the operations of a log or a state machine for a while.
type drag struct {
	until time.Duration
	each  time.Duration // the delay of one operation, which ends early when the drag does
}

// endure blocks the running task for one operation.
func (p *process) endure(d *drag) error {
	end := p.w.now + d.each
	for p.w.now < min(end, d.until) && !p.w.recovering {
		if err := p.clock.Sleep(p.context(), tick); err != nil {
			return err
		}
	}
	return nil
}

// hang is a kind of fault.
type hang struct {
	name   string
	pause  time.Duration // the longest that it may keep a healthy member from serving
	disk   bool          // the victim must report its disk, and must not stay the leader
	cuts   bool          // it cuts links, so a follower as its victim could not serve its canary
	inject func(w *World, victim *member, length time.Duration)
}

var hangs = []hang{
	{name: "its log hangs", pause: 2 * time.Second, disk: true, inject: (*World).hangLog},
	{name: "its log crawls", pause: 2 * time.Second, disk: true, inject: func(w *World, m *member, length time.Duration) {
		m.slowLog = drag{w.now + length, time.Duration(150+w.rnd.IntN(700)) * time.Millisecond}
	}},
	{name: "its state machine hangs", pause: 2 * time.Second, disk: true, inject: func(w *World, m *member, length time.Duration) {
		m.slowApply = drag{w.now + length, length}
	}},
	{name: "its log hangs, and it reaches a bare quorum", pause: 8 * time.Second, disk: true, cuts: true, inject: func(w *World, m *member, length time.Duration) {
		w.hangLog(m, length)
		links := w.linksOf(m)
		w.cutLinks(links[:len(links)/4*2], length)
	}},
	{name: "its connections swallow data", pause: 5 * time.Second, inject: func(w *World, m *member, _ time.Duration) { w.swallow(w.linksOf(m)) }},
	{name: "all connections swallow data", pause: 7 * time.Second, inject: func(w *World, _ *member, _ time.Duration) { // allows for a split vote
		for _, m := range w.present() {
			w.swallow(w.linksOf(m))
		}
	}},
}

func (w *World) hangLog(m *member, length time.Duration) { m.slowLog = drag{w.now + length, length} }

// swallow makes the open connections of the links deliver nothing, until the transport would have
// replaced them. The transport's own tests show that it does.
func (w *World) swallow(links []link) {
	const noticed = transport.DefaultKeepaliveTimeout * 5 / 4
	for _, l := range links {
		w.dead[l] = w.now + noticed
		w.after(noticed, func() { w.disconnect(l.from, l.to.id) })
	}
}

func (w *World) randomHang() hang { return hangs[w.rnd.IntN(len(hangs))] }

func (w *World) injectHang(h hang, victim *member, length time.Duration) {
	w.note("%v: %s for %v", victim, h.name, length)
	w.report.Hangs++
	h.inject(w, victim, length)
}

// nextHang injects one fault for longer than the cluster may need to cope with it, and then the
// next. The first hits the leader, and consecutive seeds go through all kinds for it.
func (w *World) nextHang() {
	h, victim, first := w.randomHang(), w.randomMember(), w.report.Hangs == 0
	if first {
		h = hangs[w.cfg.Seed%uint64(len(hangs))]
	}
	for _, m := range w.members {
		if m.leads() && (first || h.cuts || w.rnd.IntN(2) == 0) {
			victim = m
		}
	}
	length := h.pause + time.Second
	if w.now+length >= faultTime {
		return
	}
	w.maxPause = h.pause
	w.injectHang(h, victim, length)
	w.after(length-tick, func() {
		if h.disk && victim.leads() {
			w.fail("%v still leads, although %s", victim, h.name)
		}
		for _, m := range w.members {
			if err := m.run.sim.CheckDisk(); (err != nil) != (h.disk && m == victim) {
				w.fail("%v: %s, and the disk check of %v returns: %v", victim, h.name, m, err)
			}
		}
	})
	w.after(length+2*time.Second, w.nextHang)
}

func (m *member) leads() bool { return m.run != nil && m.run.node.Status().Leader == m.id }
