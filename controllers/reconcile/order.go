package reconcile

import (
	"slices"
	"sync/atomic"
)

// order is the order of a work queue, which calls it under its own lock. It is first in, first out,
// until overtaking is set. The keys that wait then are the backlog, and later ones go before them.
type order[K comparable] struct {
	overtaking atomic.Bool

	backlog, recent []K
	pops            int
}

// One in backlogShare keys is taken from the backlog, so that it does not starve.
const backlogShare = 4

// Push implements workqueue.Queue.
func (o *order[K]) Push(key K) {
	if o.overtaking.Load() {
		o.recent = append(o.recent, key)
	} else {
		o.backlog = append(o.backlog, key)
	}
}

// Touch implements workqueue.Queue. A key that is queued again leaves the backlog.
func (o *order[K]) Touch(key K) {
	if !o.overtaking.Load() {
		return
	}
	if i := slices.Index(o.backlog, key); i >= 0 {
		o.backlog, o.recent = slices.Delete(o.backlog, i, i+1), append(o.recent, key)
	}
}

// Len implements workqueue.Queue.
func (o *order[K]) Len() int { return len(o.backlog) + len(o.recent) }

// Pop implements workqueue.Queue.
func (o *order[K]) Pop() K {
	from := &o.recent
	if o.pops++; len(o.recent) == 0 || len(o.backlog) > 0 && o.pops%backlogShare == 0 {
		from = &o.backlog
	}
	key := (*from)[0]
	clear((*from)[:1])
	*from = (*from)[1:]
	return key
}
