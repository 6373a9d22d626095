package fairness

import (
	"cmp"
	"math"
	"slices"
	"testing"
	"time"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apiserver/pkg/apis/flowcontrol/bootstrap"
)

// shop simulates a priority level on a fake clock. Its clients send a new request as soon as the
// previous one has been served.
type shop struct {
	level *level
	now   time.Time
	busy  []serving
	flows []*flowUser
}

type flowUser struct {
	hash    uint64
	at      int // requests at the same time
	seats   int
	takes   time.Duration
	waiting []*ticket
	served  int
	refused int
	longest time.Duration // that one waited
}

type serving struct {
	until time.Time
	t     *ticket
	by    *flowUser
}

// run makes all clients send requests continuously until d has passed.
func (s *shop) run(d time.Duration) {
	end := s.now.Add(d)
	came := map[*ticket]time.Time{}
	ask := func(f *flowUser) {
		t := s.level.enter(s.now, f.hash, f.seats)
		if t == nil {
			f.refused++
			return
		}
		came[t] = s.now
		f.waiting = append(f.waiting, t)
	}
	for _, f := range s.flows {
		for range f.at {
			ask(f)
		}
	}
	for s.now.Before(end) {
		for _, f := range s.flows {
			f.waiting = slices.DeleteFunc(f.waiting, func(t *ticket) bool {
				if t.began.IsZero() {
					return false
				}
				f.longest = max(f.longest, s.now.Sub(came[t]))
				s.busy = append(s.busy, serving{s.now.Add(f.takes), t, f})
				return true
			})
		}
		next := slices.MinFunc(s.busy, func(a, b serving) int { return a.until.Compare(b.until) })
		s.busy = slices.Delete(s.busy, slices.Index(s.busy, next), slices.Index(s.busy, next)+1)
		s.now = next.until
		s.level.leave(s.now, next.t)
		next.by.served++
		ask(next.by)
	}
}

func newShop(t *testing.T, seats int, flows ...*flowUser) *shop {
	t.Helper()
	l, err := newLevel(seats).queued(64, 6, 50)
	if err != nil {
		t.Fatal(err)
	}
	return &shop{level: l, now: time.Unix(0, 0), flows: flows}
}

// However heavy one flow is, a light flow is served immediately, and other heavy flows get an equal
// share.
func TestGreedyClientStarvesNobody(t *testing.T) {
	greedy := &flowUser{hash: 0x1111111111, at: 200, seats: 1, takes: 10 * time.Millisecond}
	modest := &flowUser{hash: 0x7654321fedc, at: 1, seats: 1, takes: 10 * time.Millisecond}
	s := newShop(t, 4, greedy, modest)
	s.run(10 * time.Second)
	if modest.refused > 0 || modest.longest > 20*time.Millisecond {
		t.Errorf("the modest client waited up to %s, and was refused %d times", modest.longest, modest.refused)
	}
	if total := greedy.served + modest.served; total < 3900 {
		t.Errorf("%d requests in 10 seconds: seats stay empty", total)
	}

	a := &flowUser{hash: 0x1111111111, at: 100, seats: 1, takes: 10 * time.Millisecond}
	b := &flowUser{hash: 0x7654321fedc, at: 100, seats: 1, takes: 10 * time.Millisecond}
	newShop(t, 4, a, b).run(10 * time.Second)
	if ratio := float64(a.served) / float64(b.served); ratio < .9 || ratio > 1.1 {
		t.Errorf("two equal clients were served %d and %d times", a.served, b.served)
	}
}

// Fairness is by service time, not request count: a flow with slower requests is served less often.
func TestLongRequestsCountMore(t *testing.T) {
	long := &flowUser{hash: 0x1111111111, at: 50, seats: 1, takes: 100 * time.Millisecond}
	short := &flowUser{hash: 0x7654321fedc, at: 50, seats: 1, takes: 10 * time.Millisecond}
	newShop(t, 4, long, short).run(60 * time.Second)
	if ratio := float64(short.served) / float64(long.served); ratio < 7 || ratio > 13 {
		t.Errorf("short requests were served %d times, long ones %d", short.served, long.served)
	}
}

// A request that needs many seats is not starved by a stream of smaller ones, nor starves them.
func TestWideRequestsHaveTheirTurn(t *testing.T) {
	wide := &flowUser{hash: 0x1111111111, at: 1, seats: 9, takes: 10 * time.Millisecond} // more than there are
	small := &flowUser{hash: 0x7654321fedc, at: 100, seats: 1, takes: 10 * time.Millisecond}
	newShop(t, 8, wide, small).run(10 * time.Second)
	// Each queue gets about the same seat time. The wide flow is in one queue, the other in six.
	if ratio := float64(small.served) / float64(wide.served*wide.seats); wide.served < 100 || ratio < 5 || ratio > 8 {
		t.Errorf("wide requests were served %d times, small ones %d", wide.served, small.served)
	}
	if used := wide.served*8 + small.served; used < 7500 || used > 8000 {
		t.Errorf("8 seats were used %d times in 1000 turns", used)
	}
	for _, f := range []*flowUser{wide, small} {
		if f.refused > 0 || f.longest > 200*time.Millisecond {
			t.Errorf("requests of %d seats waited up to %s, and %d were refused", f.seats, f.longest, f.refused)
		}
	}
}

func TestQueuesAreBounded(t *testing.T) {
	l, err := newLevel(1).queued(1, 1, 2)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(0, 0)
	first, second, third := l.enter(now, 0, 1), l.enter(now, 0, 1), l.enter(now, 0, 1)
	if l.enter(now, 0, 1) != nil {
		t.Error("a queue of two takes a third")
	}
	if !l.cancel(now, second) || l.cancel(now, first) {
		t.Error("one that waits cannot give up, or one that goes on can")
	}
	l.leave(now, first)
	select {
	case <-third.ready:
	default:
		t.Error("the next one does not go on")
	}
	l.leave(now, third)
	if running, waiting := l.load(); running != 0 || waiting != 0 || l.busy != 0 || l.taken != 0 || l.wanted != 0 {
		t.Errorf("something stays behind: %+v", l)
	}

	reject := newLevel(1)
	if a, b := reject.enter(now, 0, 1), reject.enter(now, 0, 1); a == nil || b != nil {
		t.Error("a level without queues lets one wait")
	}
}

// The default priority levels have Kubernetes' seat counts, and idle levels lend seats to busy
// ones.
func TestSeatsAreLent(t *testing.T) {
	members := map[string]*priorityLevel{}
	var list []*priorityLevel
	for _, l := range slices.Concat(bootstrap.MandatoryPriorityLevelConfigurations, bootstrap.SuggestedPriorityLevelConfigurations) {
		m := &priorityLevel{level: newLevel(0), retryAfter: &retryAfter{}, spec: l}
		m.exempt = l.Spec.Type == flowcontrolv1.PriorityLevelEnablementExempt
		members[l.Name] = m
		list = append(list, m)
	}
	slices.SortFunc(list, func(a, b *priorityLevel) int { return cmp.Compare(a.spec.Name, b.spec.Name) })
	divide(600, list)
	for name, want := range map[string][3]int{
		"exempt": {0, 0, 600}, "catch-all": {13, 13, 613}, "system": {74, 50, 674}, "node-high": {98, 73, 698},
		"leader-election": {25, 25, 625}, "workload-high": {98, 49, 698}, "workload-low": {245, 24, 845}, "global-default": {49, 24, 649},
	} {
		if m := members[name]; [3]int{m.nominal, m.least, m.most} != want {
			t.Errorf("%s has %d seats, %d to %d; want %v", name, m.nominal, m.least, m.most, want)
		}
	}
	now := time.Unix(0, 0)
	borrow(now, list)
	sum := 0
	for _, m := range list {
		sum += m.current
	}
	if sum < 595 || sum > 610 {
		t.Errorf("%d seats are given away", sum)
	}
	busy := members["global-default"]
	busy.resize(now, 1000)
	for range 500 {
		busy.enter(now, 0, 1)
	}
	now = now.Add(borrowEvery)
	borrow(now, list)
	if busy.current < 250 {
		t.Errorf("a level that wants 500 seats gets %d while nobody else wants any", busy.current)
	}
	for _, m := range list {
		if m.current < m.least {
			t.Errorf("%s has %d seats, less than %d", m.spec.Name, m.current, m.least)
		}
	}
}

func TestDemand(t *testing.T) {
	var d demand
	d.add(0, 1)
	d.add(10, 1)
	if d.high != 10 || math.Abs(d.envelope()-10) > 1e-9 { // 5 on average, give or take 5
		t.Errorf("%+v is usually %v", d, d.envelope())
	}
}

func BenchmarkEnter(b *testing.B) {
	l, err := newLevel(100).queued(128, 6, 50)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		l.leave(time.Now(), l.enter(time.Now(), 0x7654321fedc, 1))
	}
}
