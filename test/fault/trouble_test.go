package fault

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// trouble injects the faults that a seed chooses. The kinds of faults run concurrently.
type trouble struct {
	t       *testing.T
	members []*member
	over    chan struct{} // closed when it is enough
	ended   sync.WaitGroup
	mu      sync.Mutex // guards log
	log     []string
	began   time.Time
}

// A fault does something to a member and undoes it after a while.
type fault struct {
	name  string
	every time.Duration // mean time between two
	do    func(tr *trouble, rnd *rand.Rand, m *member)
}

var faults = []fault{
	{"kill", 2 * time.Second, func(tr *trouble, rnd *rand.Rand, m *member) {
		victims := []*member{m}
		if rnd.IntN(5) == 0 {
			victims = tr.members
		}
		if rnd.IntN(3) == 0 {
			m.mu.Lock()
			m.offset = time.Duration(rnd.IntN(1_000_000)) * time.Second
			m.mu.Unlock()
		}
		for _, m := range victims {
			m.signal(unix.SIGKILL)
		}
		tr.note("killed %d of them", len(victims))
	}},
	{"stop in good order", 6 * time.Second, func(tr *trouble, _ *rand.Rand, m *member) { m.signal(unix.SIGTERM) }},
	{"pause", 3 * time.Second, func(tr *trouble, rnd *rand.Rand, m *member) {
		m.signal(unix.SIGSTOP)
		tr.rest(about(rnd, time.Second))
		m.signal(unix.SIGCONT)
	}},
	// A slow machine.
	{"stutter", 5 * time.Second, func(tr *trouble, rnd *rand.Rand, m *member) {
		for range 20 {
			m.signal(unix.SIGSTOP)
			tr.rest(about(rnd, 50*time.Millisecond))
			m.signal(unix.SIGCONT)
			tr.rest(about(rnd, 10*time.Millisecond))
		}
	}},
	{"cut off", 3 * time.Second, func(tr *trouble, rnd *rand.Rand, m *member) {
		type way struct{ from, to *member }
		var ways []way
		for _, other := range tr.members {
			if other != m {
				ways = append(ways, way{m, other}, way{other, m})
			}
		}
		if rnd.IntN(2) == 0 { // some directions only
			rnd.Shuffle(len(ways), func(i, j int) { ways[i], ways[j] = ways[j], ways[i] })
			ways = ways[:1+rnd.IntN(len(ways)-1)]
		}
		for _, on := range []bool{true, false} {
			for _, w := range ways {
				if err := w.to.host.refuse(w.from.host.address, on); err != nil {
					tr.t.Errorf("filter packets: %v", err)
				}
			}
			if on {
				tr.rest(about(rnd, time.Second))
			}
		}
	}},
	// The process keeps running, but cannot write.
	{"disk hangs", 4 * time.Second, func(tr *trouble, rnd *rand.Rand, m *member) {
		if !m.disk.hangs {
			return
		}
		if err := m.disk.hang(true); err != nil {
			tr.t.Errorf("freeze the disk: %v", err)
		}
		tr.rest(about(rnd, time.Second))
		if err := m.disk.hang(false); err != nil {
			tr.t.Errorf("thaw the disk: %v", err)
		}
	}},
	{"full disk", 6 * time.Second, func(tr *trouble, rnd *rand.Rand, m *member) {
		if err := m.disk.fill(); err != nil {
			tr.t.Errorf("fill the disk: %v", err)
		}
		tr.rest(about(rnd, time.Second))
		if err := m.disk.free(); err != nil {
			tr.t.Errorf("make room on the disk: %v", err)
		}
	}},
}

// startTrouble makes trouble until stop is called.
func startTrouble(t *testing.T, seed uint64, members []*member) *trouble {
	tr := &trouble{t: t, members: members, over: make(chan struct{}), began: time.Now()}
	for i, f := range faults {
		rnd := rand.New(rand.NewPCG(seed, uint64(i)))
		tr.ended.Go(func() {
			for tr.rest(about(rnd, f.every)) {
				m := members[rnd.IntN(len(members))]
				tr.note("%s: %s", f.name, m.host.address)
				f.do(tr, rnd, m)
				tr.note("%s: %s is over", f.name, m.host.address)
			}
		})
	}
	return tr
}

// stop returns when everything is undone that can be.
func (tr *trouble) stop() {
	close(tr.over)
	tr.ended.Wait()
}

// rest waits, and reports whether there is to be more trouble.
func (tr *trouble) rest(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-tr.over:
		return false
	}
}

// about draws a duration with this mean; long ones are rare, very short ones are not.
func about(rnd *rand.Rand, mean time.Duration) time.Duration {
	return time.Duration(rnd.ExpFloat64() * float64(mean))
}

func (tr *trouble) note(format string, args ...any) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.log = append(tr.log, fmt.Sprintf("%8.3f ", time.Since(tr.began).Seconds())+fmt.Sprintf(format, args...))
}
