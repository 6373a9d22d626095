package scheduler

import (
	"container/heap"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// queue holds the pods that need a node. A pod is in one of four states:
//
//	active --take--> in flight --remove--> (gone)
//	  ^                | |
//	  |          retry | | markUnschedulable
//	  |    +-----------+ |
//	  |    v             v
//	back-off <--wake-- unschedulable
//
// An unschedulable pod leaves that state after a cluster event that could help it, or after
// maxUnschedulable. A pod in back-off becomes active when its delay has passed. The current time is
// always an argument.
type queue struct {
	mu      sync.Mutex
	pods    map[types.UID]*entry
	active  entries // by priority, then by age
	backoff entries // by the end of the back-off
	// unschedulable groups those pods by the events that they wait for, so that an event visits
	// only the pods that it wakes.
	unschedulable map[framework.Event]sets.Set[*entry]
	count         [isGone + 1]int // of pods by status

	initialBackoff, maxBackoff time.Duration

	// changes counts cluster events, and seen has the count at which each kind last occurred. They
	// tell whether an event arrived while a pod was in flight, and so may be missing from the
	// snapshot that it was scheduled against.
	changes uint64
	seen    [bits.UintSize]uint64

	signal chan struct{} // has a value when a pod may have become active
}

const maxUnschedulable = 5 * time.Minute // a safeguard against missed events

type status int

const (
	isActive status = iota
	isBackingOff
	isInFlight
	isUnschedulable
	isGone // removed, but still in a heap, where it is skipped
)

type entry struct {
	pod     *framework.Pod
	trying  *framework.Pod // pod when it was taken; owned by the caller of take
	status  status
	delay   time.Duration   // its latest back-off
	changed bool            // while in flight, so that the outcome of the attempt may be outdated
	urgent  bool            // expedited while in flight
	since   time.Time       // when it was added or became unschedulable
	until   time.Time       // the end of its back-off
	wakes   framework.Event // the events that may make it schedulable
	taken   uint64          // queue.changes when it was taken
}

func newQueue(initialBackoff, maxBackoff time.Duration) *queue {
	active := func(a, b *entry) bool {
		if p, q := priority(a.pod), priority(b.pod); p != q {
			return p > q
		}
		return a.since.Before(b.since)
	}
	backoff := func(a, b *entry) bool { return a.until.Before(b.until) }
	return &queue{
		pods: map[types.UID]*entry{}, active: entries{less: active}, backoff: entries{less: backoff},
		unschedulable:  map[framework.Event]sets.Set[*entry]{},
		initialBackoff: initialBackoff, maxBackoff: maxBackoff, signal: make(chan struct{}, 1),
	}
}

// set adds or updates a pod.
func (q *queue) set(pod *framework.Pod, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.pods[pod.UID]; e != nil {
		q.replace(e, pod, now)
		return
	}
	e := &entry{pod: pod, since: now}
	q.pods[pod.UID] = e
	q.count[e.status]++
	q.move(e, now)
}

// update is like set, but ignores a pod that is not in the queue.
func (q *queue) update(pod *framework.Pod, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.pods[pod.UID]; e != nil {
		q.replace(e, pod, now)
	}
}

// replace stores a new version of a pod, and retries it if the change may make it schedulable.
func (q *queue) replace(e *entry, pod *framework.Pod, now time.Time) {
	old := e.pod
	e.pod = pod
	if !maps.Equal(old.Labels, pod.Labels) || !equality.Semantic.DeepEqual(old.Spec, pod.Spec) ||
		!equality.Semantic.DeepEqual(old.Status.ResourceClaimStatuses, pod.Status.ResourceClaimStatuses) {
		q.reconsider(e, now)
	}
}

// activate retries a pod without waiting for a cluster event.
func (q *queue) activate(uid types.UID, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.pods[uid]; e != nil {
		q.reconsider(e, now)
	}
}

// expedite retries a pod at once, and restarts its back-off.
func (q *queue) expedite(uid types.UID, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch e := q.pods[uid]; {
	case e == nil || e.status == isActive:
	case e.status == isInFlight:
		e.changed, e.urgent = true, true
	default:
		if e.status == isBackingOff {
			heap.Remove(&q.backoff, slices.Index(q.backoff.list, e))
		}
		e.delay, e.until = 0, now
		q.move(e, now)
	}
}

func (q *queue) reconsider(e *entry, now time.Time) {
	switch e.status {
	case isUnschedulable:
		q.move(e, now)
	case isInFlight:
		e.changed = true
	}
}

// has reports whether a pod still needs a node.
func (q *queue) has(uid types.UID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.pods[uid] != nil
}

// remove forgets a pod that was deleted or bound.
func (q *queue) remove(uid types.UID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.pods[uid]; e != nil {
		q.setStatus(e, isGone)
		delete(q.pods, uid)
	}
}

// take returns the next pod to schedule or, if there is none, how long to wait for one.
func (q *queue) take(now time.Time) (*entry, time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for e := q.backoff.first(isBackingOff); e != nil && !e.until.After(now); e = q.backoff.first(isBackingOff) {
		heap.Pop(&q.backoff)
		q.move(e, now)
	}
	e := q.active.first(isActive)
	if e == nil {
		if next := q.backoff.first(isBackingOff); next != nil {
			return nil, next.until.Sub(now)
		}
		return nil, maxUnschedulable
	}
	heap.Pop(&q.active)
	q.setStatus(e, isInFlight)
	e.trying, e.taken, e.changed, e.urgent = e.pod, q.changes, false, false
	return e, 0
}

// markUnschedulable puts back a pod that fits on no node, until one of the events in wakes occurs.
func (q *queue) markUnschedulable(e *entry, wakes framework.Event, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.startBackoff(e, now) {
		return
	}
	e.wakes, e.since = wakes, now
	outdated := e.changed
	for i, at := range q.seen {
		outdated = outdated || wakes&(1<<i) != 0 && at > e.taken
	}
	if outdated {
		q.move(e, now)
	} else {
		q.setStatus(e, isUnschedulable)
	}
}

// retry puts back a pod whose attempt failed with an error, such as a failed binding.
func (q *queue) retry(e *entry, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.startBackoff(e, now) {
		q.move(e, now)
	}
}

// startBackoff sets the end of the back-off, which doubles with each attempt. It reports whether
// the pod still needs a node.
func (q *queue) startBackoff(e *entry, now time.Time) bool {
	if e.status != isInFlight {
		return false
	}
	e.delay = min(q.maxBackoff, max(q.initialBackoff, 2*e.delay))
	if e.urgent {
		e.delay = 0
	}
	e.until = now.Add(e.delay)
	return true
}

// wake requeues the unschedulable pods that an event may help.
func (q *queue) wake(event framework.Event, now time.Time) {
	if event == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.changes++
	for i := range q.seen {
		if event&(1<<i) != 0 {
			q.seen[i] = q.changes
		}
	}
	for wakes, group := range q.unschedulable {
		if wakes&event != 0 {
			for e := range group {
				q.move(e, now)
			}
		}
	}
}

// flush requeues pods that have been unschedulable for maxUnschedulable.
func (q *queue) flush(now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, group := range q.unschedulable {
		for e := range group {
			if now.Sub(e.since) >= maxUnschedulable {
				q.move(e, now)
			}
		}
	}
}

// move puts a pod into the active queue, or into the back-off queue if its delay has not passed.
func (q *queue) move(e *entry, now time.Time) {
	if e.until.After(now) {
		q.setStatus(e, isBackingOff)
		heap.Push(&q.backoff, e)
	} else {
		q.setStatus(e, isActive)
		heap.Push(&q.active, e)
	}
	select {
	case q.signal <- struct{}{}:
	default:
	}
}

func (q *queue) setStatus(e *entry, to status) {
	if e.status == isUnschedulable {
		q.unschedulable[e.wakes].Delete(e)
	}
	if to == isUnschedulable {
		if q.unschedulable[e.wakes] == nil {
			q.unschedulable[e.wakes] = sets.New[*entry]()
		}
		q.unschedulable[e.wakes].Insert(e)
	}
	q.count[e.status]--
	q.count[to]++
	e.status = to
}

// counts returns how many pods are in each state, for the metrics.
func (q *queue) counts() (active, backoff, unschedulable int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count[isActive] + q.count[isInFlight], q.count[isBackingOff], q.count[isUnschedulable]
}

// entries is a heap with lazy deletion: an entry that changed state stays until it reaches the top.
type entries struct {
	list []*entry
	less func(a, b *entry) bool
}

func (h *entries) Len() int           { return len(h.list) }
func (h *entries) Less(i, j int) bool { return h.less(h.list[i], h.list[j]) }
func (h *entries) Swap(i, j int)      { h.list[i], h.list[j] = h.list[j], h.list[i] }
func (h *entries) Push(x any)         { h.list = append(h.list, x.(*entry)) }
func (h *entries) Pop() any {
	last := h.list[len(h.list)-1]
	h.list[len(h.list)-1] = nil
	h.list = h.list[:len(h.list)-1]
	return last
}

// first returns the top entry without removing it, after dropping those no longer in state want.
func (h *entries) first(want status) *entry {
	for len(h.list) > 0 {
		if h.list[0].status == want {
			return h.list[0]
		}
		heap.Pop(h)
	}
	return nil
}
