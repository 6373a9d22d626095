package fairness

import (
	"math"
	"slices"
	"sync"
	"time"

	"k8s.io/apiserver/pkg/util/shufflesharding"
)

// estimatedServiceTime is the assumed duration of a request, in seconds. A queue is charged this
// estimate at dispatch, and corrected by the actual duration when the request finishes.
const estimatedServiceTime = 0.003

// level assigns the seats of one priority level to its requests, by shuffle sharding and fair
// queuing.
//
// Shuffle sharding deals each flow a hand of queues, and a request joins the one with the least
// work, so two flows seldom share all their queues. Fair queuing approximates an ideal system in
// which all non-empty queues get equal service at every moment. That system's virtual time is
// progress: the seat-seconds that an always busy queue would have received. A queue's start is the
// virtual time at which its next request starts. The next request to be dispatched is the one with
// the earliest virtual finish time.
//
// The caller supplies the time. All methods are safe for concurrent use.
type level struct {
	mu    sync.Mutex // guards everything below
	limit int        // seats

	exempt         bool    // no limit; seats are only counted
	queues         []queue // empty: reject requests instead of queuing them
	dealer         *shufflesharding.Dealer
	maxQueueLength int // maximum length of a queue

	at       time.Time // when progress and demand were last updated
	progress float64
	busy     int // queues with waiting or running requests
	taken    int // occupied seats
	wanted   int // seats of the waiting requests
	running  int // requests
	waiting  int // requests
	dealt    int // number of hands dealt
	last     int // the queue dispatched last; ties are broken round-robin
	demand   demand
}

type queue struct {
	waiting []*ticket // oldest first
	running int
	taken   int     // occupied seats
	start   float64 // in virtual time
	work    float64 // seat-seconds of the waiting requests
}

// ticket is the state of one waiting or running request.
type ticket struct {
	queue   *queue
	seats   int
	arrived float64       // in virtual time
	began   time.Time     // zero while it waits
	ready   chan struct{} // closed on dispatch; nil if it was dispatched at once
}

func (t *ticket) work() float64 { return float64(t.seats) * estimatedServiceTime }

func newLevel(limit int) *level { return &level{limit: limit} }

// queued enables queuing for a level.
func (l *level) queued(queues, hand, length int) (*level, error) {
	var err error
	l.dealer, err = shufflesharding.NewDealer(queues, hand)
	l.queues, l.maxQueueLength = make([]queue, queues), length
	return l, err
}

// enter requests seats for the flow with the given hash. It returns nil if the request is rejected.
// If the ticket has a ready channel, the caller must wait until it is closed or call cancel.
func (l *level) enter(now time.Time, hash uint64, seats int) *ticket {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceLocked(now)
	t := &ticket{seats: seats, arrived: l.progress}
	if l.dealer == nil {
		if !l.exempt && !l.fitsLocked(seats) {
			return nil
		}
		l.seatLocked(now, t)
		return t
	}
	q := l.dealLocked(hash)
	if l.taken >= l.limit && len(q.waiting) >= l.maxQueueLength {
		return nil
	}
	if q.idle() {
		q.start = l.progress
		l.busy++
	}
	t.queue = q
	q.waiting = append(q.waiting, t)
	q.work += t.work()
	l.waiting++
	l.wanted += seats
	q.bound()
	l.dispatchLocked(now, q)
	if t.began.IsZero() {
		t.ready = make(chan struct{})
	}
	return t
}

// leave releases the seats of a dispatched request.
func (l *level) leave(now time.Time, t *ticket) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceLocked(now)
	l.running--
	l.taken -= t.seats
	if q := t.queue; q != nil {
		q.running--
		q.taken -= t.seats
		q.start -= float64(t.seats) * (estimatedServiceTime - now.Sub(t.began).Seconds())
		q.bound()
		if q.idle() {
			l.busy--
		}
	}
	l.dispatchLocked(now, nil)
}

// cancel removes a request from its queue. It returns false if the request was dispatched
// meanwhile; the caller must then release its seats.
func (l *level) cancel(now time.Time, t *ticket) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !t.began.IsZero() {
		return false
	}
	l.advanceLocked(now)
	q := t.queue
	q.waiting = slices.DeleteFunc(q.waiting, func(other *ticket) bool { return other == t })
	q.work -= t.work()
	l.waiting--
	l.wanted -= t.seats
	q.bound()
	if q.idle() {
		l.busy--
	}
	l.dispatchLocked(now, nil) // it may have blocked narrower requests
	return true
}

// resize changes the number of seats.
func (l *level) resize(now time.Time, limit int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceLocked(now)
	l.limit = limit
	l.dispatchLocked(now, nil)
}

// measure returns the seat demand since its last call.
func (l *level) measure(now time.Time) demand {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.advanceLocked(now)
	d := l.demand
	l.demand = demand{high: float64(l.taken + l.wanted)}
	return d
}

// load returns the numbers of running and waiting requests.
func (l *level) load() (running, waiting int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.running, l.waiting
}

// advanceLocked advances the virtual time and the demand statistics. Call it before every change.
func (l *level) advanceLocked(now time.Time) {
	passed := max(now.Sub(l.at).Seconds(), 0)
	if l.at.IsZero() {
		passed = 0
	}
	l.at = now
	l.demand.add(float64(l.taken+l.wanted), passed)
	if l.busy > 0 {
		l.progress += passed * float64(min(l.taken+l.wanted, l.limit)) / float64(l.busy)
	}
}

// dealLocked returns the queue with the least work in a flow's hand.
func (l *level) dealLocked(hash uint64) *queue {
	var space [15]int // the maximum hand size
	hand := l.dealer.DealIntoHand(hash, space[:])
	l.dealt++
	var best *queue
	for i := range hand {
		q := &l.queues[hand[(i+l.dealt)%len(hand)]] // rotate, to vary how ties are broken
		if best == nil || q.work < best.work {
			best = q
		}
	}
	return best
}

// dispatchLocked dispatches requests while there are free seats. only is an optional hint: the
// queue that may hold all waiting requests.
func (l *level) dispatchLocked(now time.Time, only *queue) {
	for l.waiting > 0 && l.taken < l.limit {
		q := only
		if q == nil || len(q.waiting) != l.waiting {
			q = l.nextLocked()
		}
		t := q.waiting[0]
		if !l.fitsLocked(t.seats) {
			return // narrower requests wait too, or this one would starve
		}
		q.waiting[0] = nil
		q.waiting = q.waiting[1:]
		q.work -= t.work()
		q.start += t.work()
		q.running++
		q.taken += t.seats
		l.waiting--
		l.wanted -= t.seats
		l.seatLocked(now, t)
		q.bound()
	}
}

// nextLocked returns the queue whose first request has the earliest virtual finish time. At least
// one request must be waiting.
func (l *level) nextLocked() *queue {
	best, end := -1, math.Inf(1)
	for i := range l.queues {
		at := (l.last + 1 + i) % len(l.queues)
		q := &l.queues[at]
		if len(q.waiting) == 0 {
			continue
		}
		if e := q.start + q.waiting[0].work(); e < end {
			best, end = at, e
		}
	}
	l.last = best
	return &l.queues[best]
}

func (l *level) fitsLocked(seats int) bool {
	// A request wider than the limit runs alone.
	return l.taken+seats <= l.limit || l.running == 0 && l.limit > 0
}

func (l *level) seatLocked(now time.Time, t *ticket) {
	t.began = now
	l.running++
	l.taken += t.seats
	if t.ready != nil {
		close(t.ready)
	}
}

func (q *queue) idle() bool { return len(q.waiting) == 0 && q.running == 0 }

// bound keeps a queue from accumulating credit: its next request cannot start, in virtual time,
// before it arrived.
func (q *queue) bound() {
	if len(q.waiting) > 0 {
		q.start = max(q.start, q.waiting[0].arrived)
	}
}

// demand holds time-weighted statistics of the number of seats requested.
type demand struct {
	seconds, sum, squares float64
	high                  float64
}

func (d *demand) add(seats, seconds float64) {
	d.seconds += seconds
	d.sum += seats * seconds
	d.squares += seats * seats * seconds
	d.high = max(d.high, seats)
}

// envelope returns the mean demand plus one standard deviation.
func (d *demand) envelope() float64 {
	if d.seconds == 0 {
		return d.high
	}
	average := d.sum / d.seconds
	return average + math.Sqrt(max(d.squares/d.seconds-average*average, 0))
}
