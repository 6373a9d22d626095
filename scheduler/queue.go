package scheduler

import (
	"container/heap"
	"maps"
	"math/bits"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
	corev1helpers "k8s.io/component-helpers/scheduling/corev1"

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

	// changes counts cluster events, and seen has the count at which each kind last occurred. They
	// tell whether an event arrived while a pod was in flight, and so may be missing from the
	// snapshot that it was scheduled against.
	changes uint64
	seen    [bits.UintSize]uint64

	signal chan struct{} // has a value when a pod may have become active
}

const (
	firstBackoff     = time.Second
	maxBackoff       = 10 * time.Second
	maxUnschedulable = 5 * time.Minute // a safeguard against missed events
)

type status int

const (
	isActive status = iota
	isBackingOff
	isInFlight
	isUnschedulable
	isGone // removed, but still in a heap, where it is skipped
)

type entry struct {
	pod    *framework.Pod
	trying *framework.Pod // pod when it was taken; owned by the caller of take
	status status
	tries  int
	since  time.Time       // when it was added or became unschedulable
	until  time.Time       // the end of its back-off
	wakes  framework.Event // the events that may make it schedulable
	taken  uint64          // queue.changes when it was taken
}

func newQueue() *queue {
	active := func(a, b *entry) bool {
		if p, q := corev1helpers.PodPriority(a.pod.Pod), corev1helpers.PodPriority(b.pod.Pod); p != q {
			return p > q
		}
		return a.since.Before(b.since)
	}
	backoff := func(a, b *entry) bool { return a.until.Before(b.until) }
	return &queue{pods: map[types.UID]*entry{}, active: entries{less: active}, backoff: entries{less: backoff}, signal: make(chan struct{}, 1)}
}

// set adds or updates a pod. An update may make an unschedulable pod schedulable.
func (q *queue) set(pod *framework.Pod, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	e := q.pods[pod.UID]
	if e == nil {
		e = &entry{pod: pod, since: now}
		q.pods[pod.UID] = e
		q.move(e, now)
		return
	}
	changed := !maps.Equal(e.pod.Labels, pod.Labels) || !equality.Semantic.DeepEqual(e.pod.Spec, pod.Spec)
	e.pod = pod
	if changed && e.status == isUnschedulable {
		q.move(e, now)
	}
}

// remove forgets a pod that was deleted or bound.
func (q *queue) remove(uid types.UID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.pods[uid]; e != nil {
		e.status = isGone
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
	e.status, e.trying, e.taken = isInFlight, e.pod, q.changes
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
	for i, at := range q.seen {
		if wakes&(1<<i) != 0 && at > e.taken {
			q.move(e, now)
			return
		}
	}
	e.status = isUnschedulable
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
	e.until = now.Add(min(maxBackoff, firstBackoff<<min(e.tries, 10)))
	e.tries++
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
	for _, e := range q.pods {
		if e.status == isUnschedulable && e.wakes&event != 0 {
			q.move(e, now)
		}
	}
}

// flush requeues pods that have been unschedulable for maxUnschedulable.
func (q *queue) flush(now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range q.pods {
		if e.status == isUnschedulable && now.Sub(e.since) >= maxUnschedulable {
			q.move(e, now)
		}
	}
}

// move puts a pod into the active queue, or into the back-off queue if its delay has not passed.
func (q *queue) move(e *entry, now time.Time) {
	if e.until.After(now) {
		e.status = isBackingOff
		heap.Push(&q.backoff, e)
	} else {
		e.status = isActive
		heap.Push(&q.active, e)
	}
	select {
	case q.signal <- struct{}{}:
	default:
	}
}

// counts returns how many pods are in each state, for the metrics.
func (q *queue) counts() (active, backoff, unschedulable int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range q.pods {
		switch e.status {
		case isActive, isInFlight:
			active++
		case isBackingOff:
			backoff++
		case isUnschedulable:
			unschedulable++
		}
	}
	return active, backoff, unschedulable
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
