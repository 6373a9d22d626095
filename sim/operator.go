package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/membership"
	durable "github.com/xebec-io/xebec/internal/disk"
)

// Sequence is a kind of membership operation, of one or several steps.
type Sequence int

// The kinds.
const (
	AddVoter     Sequence = iota // a machine is added, and votes at once
	AddLearner                   // a machine is added as a learner, and promoted later
	Join                         // a machine joins; the autopilot decides when to promote it
	RemoveMember                 // a random member is removed, even one that is down or the leader
	Replace                      // a machine is added as a learner and promoted, then any member is removed
	Outlive                      // a voter is turned off until the autopilot replaces it with a standby
	Move                         // a member moves to another address
	sequences
)

func (s Sequence) String() string {
	return [...]string{"add a voter", "add a learner", "join", "remove", "replace", "fail a voter", "move"}[s]
}

// Tally counts the sequences that ended, and those that reached their goal. The cluster may reject
// a step or lose it in a leader change.
type Tally [sequences]struct{ Ended, Reached int }

// Ended returns the total of all kinds.
func (t Tally) Ended() (n int) {
	for i := range t {
		n += t[i].Ended
	}
	return n
}

func (t *Tally) add(other Tally) {
	for i := range t {
		t[i].Ended += other[i].Ended
		t[i].Reached += other[i].Reached
	}
}

func (t Tally) String() string {
	text := fmt.Sprint(t.Ended())
	for i := range t {
		text += fmt.Sprintf(", %v %d (%d reached)", Sequence(i), t[i].Ended, t[i].Reached)
	}
	return text
}

// maxMembers is the size at which the operator stops adding members.
const maxMembers = 7

// startOperator runs one membership operation after another, in some worlds.
func (w *World) startOperator() {
	if !w.profile.operate {
		return
	}
	w.after(w.exponential(w.profile.operateEvery), func() {
		if w.recovering {
			return
		}
		kind := w.drawSequence()
		w.note("begin: %v", kind)
		w.runSequence(kind, func(reached bool) {
			w.note("end: %v: %v", kind, reached)
			w.report.Sequences[kind].Ended++
			if reached {
				w.report.Sequences[kind].Reached++
			}
			w.startOperator()
		})
	})
}

// drawSequence picks an operation, so that the cluster shrinks as often as it grows.
func (w *World) drawSequence() Sequence {
	kind := Sequence(w.rnd.IntN(int(sequences)))
	if !w.profile.autopilot { // nothing else promotes a standby
		switch kind {
		case Join:
			kind = AddVoter
		case Outlive:
			kind = Replace
		}
	}
	all := len(w.listedAs(func(membership.Member) bool { return true }))
	if grows := kind == AddVoter || kind == AddLearner || kind == Join; grows && all >= maxMembers || w.rnd.IntN(5) == 0 {
		return RemoveMember
	}
	return kind
}

func (w *World) runSequence(kind Sequence, then func(reached bool)) {
	switch kind {
	case AddVoter:
		w.add(false, then)
	case AddLearner:
		w.add(true, then)
	case Join:
		w.join(w.newMachine(), then)
	case RemoveMember:
		w.remove(w.randomMember(), then)
	case Replace:
		w.add(true, func(added bool) {
			w.remove(w.randomMember(), func(removed bool) { then(added && removed) })
		})
	case Outlive:
		w.failVoter(then)
	case Move:
		w.move(then)
	}
}

// newMachine returns a machine without data: one that the cluster rejected, or a new one.
func (w *World) newMachine() *member {
	if m := w.spare; m != nil {
		w.spare = nil
		return m
	}
	n := len(w.members) + 1
	m := &member{
		w: w, name: fmt.Sprint("m", n), address: fmt.Sprintf("10.0.0.%d:2380", n), disk: newDisk(w), store: vfs.NewCrashableMem(),
		clock: &clock{w: w, machine: uint64(n), skew: fastest + (slowest-fastest)*w.rnd.Float64()},
	}
	if err := durable.MkdirAll(m.store, storeDir); err != nil { // as in a real data directory
		w.fail("make the directory of %v: %w", m, err)
	}
	w.members = append(w.members, m)
	return m
}

// rejections are the errors after which a member was certainly not added.
var rejections = []error{
	membership.ErrTooManyLearners, membership.ErrNotEnoughStarted, membership.ErrUnhealthy, membership.ErrPeerURLExists,
}

func rejected(err error) bool {
	return slices.ContainsFunc(rejections, func(rejection error) bool { return errors.Is(err, rejection) })
}

// add adds a new machine. As in production, it knows only its address and learns its ID from the
// others. Only one learner is allowed, so if there is one already, add promotes that one.
func (w *World) add(learner bool, then func(reached bool)) {
	if waiting := w.listedAs(func(m membership.Member) bool { return m.Learner }); learner && len(waiting) > 0 {
		w.promote(waiting[0], 20, then)
		return
	}
	m := w.newMachine()
	w.ask("add "+m.name, func(p *process) error {
		_, _, err := p.sim.AddMember(p.context(), []string{m.url()}, learner)
		return err
	}, func(err error) {
		if rejected(err) {
			w.spare = m
			then(false)
			return
		}
		m.awaitID()
		if learner {
			w.promote(m, 20, then)
		} else {
			then(err == nil)
		}
	})
}

func (m *member) awaitID() {
	w := m.w
	w.after(w.exponential(100*time.Millisecond), func() {
		if p := w.randomProcess(); p == nil || !m.begin(p.cluster, p.sim.Members().Members) {
			m.awaitID()
		}
	})
}

// begin starts the machine as a member if it is on the list.
func (m *member) begin(cluster uint64, members []membership.Member) bool {
	i := slices.IndexFunc(members, func(listed membership.Member) bool { return slices.Equal(listed.PeerURLs, []string{m.url()}) })
	if i < 0 {
		return false
	}
	m.id, m.cluster, m.known = members[i].ID, cluster, members
	m.w.report.Changes++
	m.start()
	return true
}

// promote promotes a learner, with a limited number of attempts.
func (w *World) promote(m *member, attempts int, then func(reached bool)) {
	w.after(w.exponential(200*time.Millisecond), func() {
		if w.recovering {
			return
		}
		w.ask("promote "+m.name, func(p *process) error {
			_, err := p.sim.PromoteMember(p.context(), m.id)
			return err
		}, func(err error) {
			done := err == nil || errors.Is(err, membership.ErrNotLearner)
			if !done && attempts > 0 && !errors.Is(err, membership.ErrNotFound) {
				w.promote(m, attempts-1, then)
				return
			}
			then(done)
		})
	})
}

// join makes a machine ask to join until it gets a response. It chooses its own ID, so that the
// request can be retried safely.
func (w *World) join(m *member, then func(reached bool)) {
	id := membership.NewID([]string{m.url()}, "", m.clock.Date())
	var cluster uint64
	var members []membership.Member
	uncertain := false // a response was lost, so it may have been admitted
	var ask func()
	ask = func() {
		w.ask("admit "+m.name, func(p *process) (err error) {
			cluster = p.cluster
			members, err = p.sim.AdmitMember(p.context(), id, []string{m.url()})
			return err
		}, func(err error) {
			switch {
			case err == nil && m.begin(cluster, members):
				then(true)
			case rejected(err), errors.Is(err, membership.ErrNotFound): // the latter: admitted, and since removed
				if uncertain {
					m.awaitID()
				} else {
					w.spare = m
				}
				then(false)
			default:
				uncertain = true
				w.after(w.exponential(500*time.Millisecond), ask)
			}
		})
	}
	ask()
}

// remove removes a member, if the cluster allows it.
func (w *World) remove(m *member, then func(reached bool)) {
	w.ask("remove "+m.name, func(p *process) error {
		_, err := p.sim.RemoveMember(p.context(), m.id)
		return err
	}, func(err error) { then(err == nil) })
}

// replaceAfter is how long a voter must be down before the autopilot replaces it. It is short,
// because each leader restarts the count and few leaders last long.
const replaceAfter = 1500 * time.Millisecond

// failVoter turns a voter off once there is a spare standby, and on again after the autopilot
// should have replaced it. No other member is down for that long, so the quorum holds.
func (w *World) failVoter(then func(reached bool)) {
	voters := w.listedAs(func(m membership.Member) bool { return !m.Learner })
	standbys := w.listedAs(func(m membership.Member) bool { return m.Standby && m.Learner })
	if len(standbys) == 0 {
		w.join(w.newMachine(), func(joined bool) {
			if joined {
				w.failVoter(then)
			} else {
				then(false)
			}
		})
		return
	}
	w.after(w.exponential(500*time.Millisecond), func() {
		if len(voters)%2 == 0 && !w.recovering {
			w.failVoter(then)
			return
		}
		victim := voters[w.rnd.IntN(len(voters))]
		if victim.run == nil || w.recovering {
			then(false)
			return
		}
		victim.off = true
		victim.run.die("is turned off")
		w.after(2*replaceAfter+w.exponential(replaceAfter), func() {
			victim.off = false
			victim.start()
			then(len(w.listedAs(func(m membership.Member) bool { return m.ID == victim.id })) == 0)
		})
	})
}

// listedAs returns the machines whose entry on the newest member list satisfies what.
func (w *World) listedAs(what func(membership.Member) bool) (machines []*member) {
	p := w.newest()
	if p == nil {
		return nil
	}
	for _, listed := range p.sim.Members().Members {
		if i := slices.IndexFunc(w.members, func(m *member) bool { return m.id == listed.ID }); i >= 0 && what(listed) {
			machines = append(machines, w.members[i])
		}
	}
	return machines
}

// maxVoters is the number of voters at which the autopilot stops promoting.
const maxVoters = 7

// autopilotIdle reports whether the autopilot has nothing left to do: there is no standby with an
// even number of voters, and at most one with an odd number.
func (w *World) autopilotIdle() bool {
	if !w.profile.autopilot {
		return true
	}
	voters := len(w.listedAs(func(m membership.Member) bool { return !m.Learner }))
	standbys := len(w.listedAs(func(m membership.Member) bool { return m.Learner && m.Standby }))
	return standbys == 0 || voters >= maxVoters || voters%2 == 1 && standbys == 1
}

// interrupt injects the worst fault during a membership change: the leader is isolated, and the
// same member is removed through the next leader. The first change must not take effect after that.
func (w *World) interrupt(leader *member, id uint64) {
	w.isolate(leader)
	w.after(w.exponential(2*time.Second), func() {
		for _, m := range w.listedAs(func(m membership.Member) bool { return m.ID == id }) {
			w.remove(m, func(bool) {})
		}
	})
}

// move changes a member's address, first on the member list and then on the machine.
func (w *World) move(then func(reached bool)) {
	m := w.randomMember()
	w.moves++
	address := fmt.Sprintf("10.1.0.%d:2380", w.moves)
	w.ask("move "+m.name, func(p *process) error {
		_, err := p.sim.UpdateMember(p.context(), m.id, []string{"http://" + address})
		return err
	}, func(err error) {
		m.follow(address)
		then(err == nil)
	})
}

// follow moves the machine to an address as soon as the member list has it.
func (m *member) follow(address string) {
	w := m.w
	w.after(w.exponential(100*time.Millisecond), func() {
		p := w.newest()
		if m.gone || m.address == address {
			return
		}
		if p != nil {
			listed := p.sim.Members()
			if own := listed.Find(m.id); own != nil && slices.Equal(own.PeerURLs, []string{"http://" + address}) {
				w.note("%v moves to %s", m, address)
				w.report.Changes++
				m.address = address
				if m.run != nil {
					m.run.die("is stopped to move")
				}
				return
			}
		}
		m.follow(address)
	})
}

// found creates the founding members.
func (w *World) found() error {
	initial := ""
	for range w.profile.founders {
		m := w.newMachine()
		initial += fmt.Sprintf("%s=%s,", m.name, m.url())
	}
	for _, m := range w.members {
		fresh := vfs.NewCrashableMem()
		var err error
		cfg := etcd.Config{Name: m.name, DataDir: dataDir, InitialCluster: initial, PeerURLs: []string{m.url()}}
		if w.cfg.Follow {
			cfg.Follow = &clientv3.Config{}
		}
		m.id, m.cluster, err = etcd.Found(fresh, cfg)
		if err != nil {
			return fmt.Errorf("found %v: %w", m, err)
		}
		m.store = fresh.CrashClone(vfs.CrashCloneCfg{}) // all of it must be durable
		m.disk = diskOf(w, fresh.CrashClone(vfs.CrashCloneCfg{}))
	}
	return nil
}
