package sim

import (
	"container/heap"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/xebec-io/xebec/api/kv"
)

// World is a simulated cluster with its clients and faults.
type World struct {
	cfg       Config
	rnd       *rand.Rand
	now       time.Duration
	events    events
	running   *task // nil: none
	traceHash uint64
	profile   profile

	members      []*member // every machine so far, in order of creation
	cut          map[link]bool
	healed       map[link]time.Duration // when each link was last restored
	dead         map[link]time.Duration // until when its connections swallow data
	checker      *checker
	source       source
	watchClients []*watchClient
	hashes       map[uint64]uint64 // the store's hash at each index, from the first member to reach it

	requests   int        // the number of the last client request
	open       int        // requests without a response yet
	leases     kv.LeaseID // the last lease ID
	moves      int        // the number of address changes
	spare      *member    // a machine that the cluster rejected
	recovering bool       // the faults have stopped
	failure    error      // the first violated invariant
	report     Report

	progressed time.Duration // when the newest entry was first applied
	maxPause   time.Duration // the longest that a healthy quorum may fail to serve
}

// profile holds the parameters that the seed chooses for a run.
type profile struct {
	founders         int
	drop, duplicate  float64       // fraction of messages
	latency          time.Duration // of every link, one way
	delay            time.Duration // mean jitter on top of that
	faultless        bool          // no faults at all, so every request must succeed
	disk, apply      time.Duration // mean duration of a sync, and of applying an entry
	crashEvery       time.Duration // mean time between two faults of a kind, like the next four
	diskEvery        time.Duration
	cutEvery         time.Duration
	pauseEvery       time.Duration
	transferEvery    time.Duration
	clients, holders int
	snapshotEntries  uint64
	logBytes         int64
	spareCommands    uint64
	cacheBytes       int64
	eventBytes       int64
	compactionWeight int
	operate          bool // an operator changes the membership
	operateEvery     time.Duration
	autopilot        bool // so does the autopilot
	users            bool // authentication is enabled
	bitRot           bool // a log is damaged
}

// calm leaves the members and users alone, and keeps the default amount of log in memory. With
// less, followers need snapshots on slow links.
func (p *profile) calm() {
	p.logBytes, p.spareCommands = 64<<20, 0
	p.operate, p.autopilot, p.bitRot, p.users = false, false, false, false
}

// Report summarizes a run. It shows whether the faults that a test relies on took place.
type Report struct {
	Trace      uint64        // hash of the trace
	Simulated  time.Duration // simulated time
	Operations int           // with a known outcome
	Unknown    int
	Async      int // requests that took the asynchronous fast path
	Crashes    int
	Snapshots  int           // sent to members that were too far behind
	Changes    int           // machines that joined or moved
	Replaced   int           // because their disks were damaged
	Events     int           // seen by watchers
	Recovery   time.Duration // from the last fault until every member had served a write and a read
	Sequences  Tally         // membership operations

	Hangs          int // disks that hung or crawled, and connections that swallowed data
	ProgressChecks int // moments during the faults at which a healthy quorum had to have served

	SourceSnapshots, Fences int // with Config.Follow
}

// add adds another report to r.
func (r *Report) add(other Report) {
	r.Trace ^= other.Trace
	r.Simulated += other.Simulated
	r.Operations += other.Operations
	r.Unknown += other.Unknown
	r.Async += other.Async
	r.Crashes += other.Crashes
	r.Snapshots += other.Snapshots
	r.Changes += other.Changes
	r.Sequences.add(other.Sequences)
	r.Replaced += other.Replaced
	r.Hangs += other.Hangs
	r.ProgressChecks += other.ProgressChecks
	r.SourceSnapshots += other.SourceSnapshots
	r.Fences += other.Fences
	r.Events += other.Events
	r.Recovery = max(r.Recovery, other.Recovery)
}

const (
	faultTime    = 20 * time.Second // simulated time with faults
	recoveryTime = 60 * time.Second // the cluster must recover within this time
)

// Config configures a run.
type Config struct {
	Seed      uint64
	Members   bool      // change the membership constantly, and in every world
	TrueDates bool      // the wall clocks do not jump; see clock.Date
	Trace     io.Writer // receives the trace; may be nil
	Hangs     bool      // the only faults are hangs, and the cluster has seconds to cope with each
	Follow    bool      // the cluster begins as the copy of another store
}

func newWorld(cfg Config) *World {
	w := &World{
		cfg: cfg, rnd: rand.New(rand.NewPCG(cfg.Seed, 0x5eed)), cut: map[link]bool{}, healed: map[link]time.Duration{}, hashes: map[uint64]uint64{},
		dead: map[link]time.Duration{},
	}
	w.profile = w.drawProfile()
	if cfg.Members {
		p := &w.profile
		p.operate, p.operateEvery = true, 200*time.Millisecond
		// A membership change needs a quiet period, and a leader that lasts long enough to notice
		// dead members.
		p.transferEvery, p.crashEvery = 5*time.Second, max(p.crashEvery, 2*time.Second)
		p.diskEvery, p.cutEvery = max(p.diskEvery, 10*time.Second), max(p.cutEvery, 3*time.Second)
	}
	if cfg.Hangs {
		p := &w.profile
		p.calm()
		p.clients, p.latency, p.disk = 1, min(p.latency, 10*time.Millisecond), min(p.disk, 2*time.Millisecond)
	}
	if cfg.Follow {
		w.profile.users = false
		w.source = source{following: true, leases: map[kv.LeaseID]int64{}, fences: map[uint64]bool{}}
	}
	w.profile.autopilot = w.profile.autopilot && w.profile.operate
	w.profile.bitRot = w.profile.bitRot && !w.profile.operate // removals plus a lost disk could cost the quorum
	w.checker = newChecker(w)
	return w
}

// Run simulates one seed and returns the first violated invariant. The caller must have seeded
// crypto/rand, which raft uses for its election timeouts.
func Run(cfg Config) (Report, error) { return newWorld(cfg).run() }

func (w *World) run() (report Report, err error) {
	w.note("profile %+v", w.profile)
	defer func() {
		if r := recover(); r != nil { // most likely raft's assertion; the stores may hold locks, so they stay open
			err = fmt.Errorf("after %v: panic: %v\n%s", w.now, r, debug.Stack())
			return
		}
		w.close()
		err = w.failure
	}()
	if err := w.found(); err != nil {
		w.fail("%w", err)
	}
	for _, m := range w.members {
		m.start()
	}
	w.startUsers()
	if w.cfg.Follow {
		w.startSource()
	} else {
		w.startClients()
		w.startLeases()
	}
	w.startWatchers()
	w.startProgressCheck()
	w.startFaults()
	w.startOperator()
	w.startBitRot()
	w.runUntil(faultTime, nil)
	if w.failure == nil {
		w.stopFaults()
		w.runUntil(faultTime+recoveryTime, w.converged)
	}
	if w.failure == nil && !w.converged() {
		w.fail("the cluster has not recovered %v after the last fault: %s", recoveryTime, w.describe())
	}
	if w.failure == nil {
		w.checkConverged()
	}
	w.report.Trace, w.report.Simulated = w.traceHash, w.now
	return w.report, w.failure
}

func (w *World) drawProfile() profile {
	pick := func(of ...float64) float64 { return of[w.rnd.IntN(len(of))] }
	second := float64(time.Second)
	return profile{
		founders:         []int{3, 3, 5}[w.rnd.IntN(3)],
		drop:             pick(0, 0.01, 0.1),
		duplicate:        pick(0, 0.05),
		delay:            time.Duration(pick(0.2, 1, 10) * float64(time.Millisecond)),
		disk:             time.Duration(pick(0.2, 2, 20) * float64(time.Millisecond)),
		apply:            time.Duration(pick(0.1, 0.1, 5) * float64(time.Millisecond)),
		crashEvery:       time.Duration(pick(1, 2, 5) * second),
		diskEvery:        time.Duration(pick(2, 10, 100) * second),
		cutEvery:         time.Duration(pick(1, 3, 10) * second),
		pauseEvery:       time.Duration(pick(2, 10) * second),
		transferEvery:    time.Duration(pick(0.3, 5) * second),
		clients:          3 + w.rnd.IntN(6),
		holders:          w.rnd.IntN(4),
		snapshotEntries:  uint64(pick(10, 50, 200)),
		logBytes:         int64(pick(1, 10_000, 1<<20)),
		spareCommands:    uint64(pick(0, 0, 20)),
		cacheBytes:       int64(pick(-1, 1000, 1<<20)),
		eventBytes:       int64(pick(-1, 2000, 1<<20)),
		compactionWeight: w.rnd.IntN(3),
		operate:          w.rnd.IntN(3) == 0,
		operateEvery:     2 * time.Second,
		autopilot:        w.rnd.IntN(3) > 0,
		users:            w.rnd.IntN(3) == 0,
		bitRot:           w.rnd.IntN(4) == 0,
		latency:          w.drawLatency(),
	}
}

const minLatency, maxLatency = time.Millisecond, 400 * time.Millisecond

// drawLatency gives a third of the worlds a steady latency, distributed log-uniformly.
func (w *World) drawLatency() time.Duration {
	if w.rnd.IntN(3) > 0 {
		return 0
	}
	return time.Duration(float64(minLatency) * math.Pow(float64(maxLatency/minLatency), w.rnd.Float64()))
}

// after schedules f in simulated time.
func (w *World) after(d time.Duration, f func()) {
	w.events.last++
	heap.Push(&w.events, event{at: w.now + d, number: w.events.last, do: f})
}

// exponential returns an exponentially distributed duration with the given mean.
func (w *World) exponential(mean time.Duration) time.Duration {
	return time.Duration(w.rnd.ExpFloat64() * float64(mean))
}

func (w *World) runUntil(end time.Duration, enough func() bool) {
	for w.failure == nil && len(w.events.heap) > 0 && w.events.heap[0].at <= end {
		if enough != nil && enough() {
			return
		}
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		e.do()
		for _, m := range w.members {
			if m.run != nil {
				m.run.supervise()
			}
		}
	}
}

// named returns the name of a member for the trace.
func (w *World) named(id uint64) string {
	for _, m := range w.members {
		if m.id == id && id != 0 {
			return m.name
		}
	}
	return "nobody"
}

// note adds a line to the trace.
func (w *World) note(format string, args ...any) {
	h := fnv.New64a()
	fmt.Fprintf(h, "%d %d ", w.traceHash, w.now)
	fmt.Fprintf(h, format, args...)
	w.traceHash = h.Sum64()
	if w.cfg.Trace != nil {
		fmt.Fprintf(w.cfg.Trace, "%10.6f  %s\n", w.now.Seconds(), fmt.Sprintf(format, args...))
	}
}

// fail records a violated invariant. The first one ends the run.
func (w *World) fail(format string, args ...any) {
	if w.failure == nil {
		w.failure = fmt.Errorf("after %v: %w", w.now, fmt.Errorf(format, args...))
		w.note("FAILED %v", w.failure)
	}
}

func (w *World) close() {
	for _, m := range w.members {
		if p := m.run; p != nil {
			m.run = nil
			if err := p.close(); err != nil && w.failure == nil {
				w.failure = fmt.Errorf("close %v: %w", m, err)
			}
		}
	}
}

var errPower = errors.New("no power")

// events is a min-heap by time, and then by order of creation.
type events struct {
	heap []event
	last uint64
}

type event struct {
	at     time.Duration
	number uint64
	do     func()
}

func (e *events) Len() int { return len(e.heap) }
func (e *events) Less(i, j int) bool {
	a, b := e.heap[i], e.heap[j]
	return a.at < b.at || a.at == b.at && a.number < b.number
}
func (e *events) Swap(i, j int) { e.heap[i], e.heap[j] = e.heap[j], e.heap[i] }
func (e *events) Push(x any)    { e.heap = append(e.heap, x.(event)) }
func (e *events) Pop() any {
	last := len(e.heap) - 1
	x := e.heap[last]
	e.heap = e.heap[:last]
	return x
}
