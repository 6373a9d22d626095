package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/membership"
)

// This file checks liveness while faults last: a quorum of members that can reach each other and
// write must serve clients, whatever the others do.

const (
	// progressInterval is the time between two checks, and between two rounds of a canary.
	progressInterval = 200 * time.Millisecond
	// canaryTTL is the TTL of a canary's lease, in seconds.
	canaryTTL = 4
	// firstElection is the time that a world with Config.Hangs runs before its first fault.
	firstElection = 3 * time.Second
)

func (w *World) startProgressCheck() {
	// Among all faults, elections and transfers follow each other and messages are lost.
	w.maxPause = 10*time.Second + 25*w.profile.latency
	if w.cfg.Hangs {
		for _, m := range w.members {
			m.run.spawn(m.run.canary)
		}
	}
	w.repeatedly(progressInterval, w.checkProgress)
}

// canary is a client that stays with one member. In each round it writes, reads and renews a lease,
// which must never expire.
func (p *process) canary() {
	w := p.w
	w.leases++
	id := w.leases
	if _, err := p.grantLease(id, canaryTTL); err != nil {
		w.fail("%v: grant the canary's lease: %w", p, err)
	}
	renewed := w.now
	p.spawn(func() { // renewals need no disk, so they must not wait for the writes
		for !w.recovering && p.clock.Sleep(p.context(), progressInterval) == nil {
			_, err := p.renewLease(id)
			if err == nil {
				renewed = w.now
			} else if !errors.Is(err, kv.ErrStopped) && !errors.Is(err, kv.ErrTimeout) {
				w.fail("%v: renew lease %d, last renewed at %v: %w", p, id, renewed, err)
			}
		}
	})
	for !w.recovering && p.clock.Sleep(p.context(), progressInterval) == nil {
		round := callback[struct{}]{p: p}
		w.writeAndRead(p.member, func(err error) { round.done(struct{}{}, err) })
		if w.running.wait(p.context(), func() bool { return round.calls > 0 }) == nil && round.err == nil {
			p.served = renewed
		}
	}
}

// writeAndRead sends a running member a write and then a linearizable read.
func (w *World) writeAndRead(m *member, then func(error)) {
	w.requests++
	r := &request{number: w.requests, user: root, txn: &kv.TxnRequest{Then: []kv.Op{
		{Put: &kv.PutRequest{Key: fmt.Append(nil, "last/", m.name), Value: fmt.Append(nil, w.now)}},
	}}}
	tag(r.txn, r.number)
	w.do(m.run, r, func(err error) {
		if err != nil || m.run == nil {
			then(errors.Join(errGaveUp, err))
			return
		}
		w.requests++
		w.do(m.run, &request{number: w.requests, user: root, get: &kv.RangeRequest{Span: w.span()}}, then)
	})
}

// checkProgress fails the run if a quorum has been healthy for maxPause, and has applied nothing in
// that time. Where there are canaries, each of its members must have served its own.
func (w *World) checkProgress() {
	for _, m := range w.members {
		if p := m.run; p == nil || m.disk.full() {
			m.unwell = w.now
		} else {
			m.unwell = max(m.unwell, p.started, p.paused, m.slowLog.until, m.slowApply.until)
		}
	}
	if w.newest() == nil {
		return
	}
	since := w.now - w.maxPause
	voters := w.listedAs(func(m membership.Member) bool { return !m.Learner })
	var quorum []*member
	for _, m := range voters {
		apart := func(other *member) bool {
			return w.cutSince(link{m, other}, since) || w.cutSince(link{other, m}, since)
		}
		if m.unwell < since && !slices.ContainsFunc(quorum, apart) {
			quorum = append(quorum, m)
		}
	}
	if len(quorum) <= len(w.newest().node.Status().Voters)/2 {
		return
	}
	w.report.ProgressChecks++
	if w.progressed < since {
		w.fail("the healthy quorum %v has applied nothing since %v: %s", quorum, w.progressed, w.describe())
	}
	for _, m := range quorum {
		if w.cfg.Hangs && m.served < since {
			w.fail("%v of the healthy quorum %v has not served its canary since %v: %s", m, quorum, m.served, w.describe())
		}
	}
}

// cutSince reports whether a link has been cut at any time since then. A dead connection does not
// count, because a new one would work.
func (w *World) cutSince(l link, since time.Duration) bool { return w.cut[l] || w.healed[l] > since }
