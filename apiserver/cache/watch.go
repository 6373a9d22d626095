package cache

import (
	"slices"
	"strings"

	"github.com/xebec-io/xebec/api/kv"
)

// Scope selects the events that wake a watcher. It may be wider than the watcher's selectors, so
// the watcher must still filter.
type Scope struct {
	Namespace, Name string // empty: any
	Index           string // a value of the field Resource.Index; empty: any
}

// watchers is the shared state of all watchers with one scope.
//
// It remembers which events are in the scope. Without that, each node's watcher would look at the
// events of all other nodes' pods whenever it woke up.
type watchers struct {
	count   int
	since   uint64        // the first number that was considered for numbers
	numbers []uint64      // of the events in the scope, ascending
	lost    uint64        // the number after the newest one that was dropped from numbers
	change  chan struct{} // closed on the next event; nil if there are no waiters
}

// add records that the newest event of h is in the scope.
func (w *watchers) add(h *history) {
	for len(w.numbers) > 0 && w.numbers[0] < h.first {
		w.lost, w.numbers = w.numbers[0]+1, w.numbers[1:]
	}
	w.numbers = append(w.numbers, h.end()-1)
}

func (w *watchers) wake() {
	if w.change != nil {
		close(w.change)
		w.change = nil
	}
}

// Watcher is a cursor over the events of a resource. It buffers no events, so a slow watcher costs
// no memory. It is not safe for concurrent use.
type Watcher struct {
	kind  *Kind
	scope Scope
	next  uint64
	from  kv.Revision
}

// maxPoll bounds the events that one Poll returns.
const maxPoll = 256

// Watch returns a Watcher that starts after a revision. The caller must close it.
func (k *Kind) Watch(scope Scope, after kv.Revision) (*Watcher, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	next, err := k.history.after(after)
	if err != nil {
		return nil, err
	}
	return k.watchLocked(scope, next, after), nil
}

// StateAndWatch returns a current snapshot and a Watcher that starts right after it.
func (k *Kind) StateAndWatch(scope Scope) (State, *Watcher) {
	reached := k.store.get()
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.stateLocked(reached)
	return s, k.watchLocked(scope, k.history.end(), s.Revision)
}

// SelectAndWatch is StateAndWatch with a snapshot like that of Select.
func (k *Kind) SelectAndWatch(scope Scope) (State, *Watcher) {
	reached := k.store.get()
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.selectLocked(scope, reached)
	return s, k.watchLocked(scope, k.history.end(), s.Revision)
}

func (k *Kind) watchLocked(scope Scope, next uint64, from kv.Revision) *Watcher {
	w := k.scopes[scope]
	if w == nil {
		w = &watchers{since: k.history.end()}
		k.scopes[scope] = w
	}
	w.count++
	return &Watcher{kind: k, scope: scope, next: next, from: from}
}

// Poll appends up to maxPoll new events to buf. Once it has caught up, it returns the revision that the
// watcher has reached and a channel that is closed when more events arrive.
func (w *Watcher) Poll(buf []Event) (events []Event, seen kv.Revision, more <-chan struct{}, err error) {
	k := w.kind
	reached := k.store.get()
	k.mu.Lock()
	defer k.mu.Unlock()
	group, h := k.scopes[w.scope], &k.history
	first, _ := slices.BinarySearch(group.numbers, w.next)
	unseen := group.numbers[first:]
	switch early := w.next < group.since; {
	case k.ended:
		return buf, 0, nil, ErrEnded
	case w.next < group.lost, early && w.next < h.first, len(unseen) > 0 && unseen[0] < h.first:
		return buf, 0, nil, &TooOldError{Asked: w.from, Oldest: h.floor}
	case early:
		rest := h.events[w.next-h.first:][:min(group.since-w.next, maxPoll)]
		w.next += uint64(len(rest))
		hash := indexHash(w.scope.Index)
		for _, e := range rest {
			if w.scope.Index == "" || e.indexed[0] == hash || e.indexed[1] == hash {
				buf = append(buf, e)
			}
		}
		return buf, 0, nil, nil
	case len(unseen) == 0:
		w.next = h.end()
		if group.change == nil {
			group.change = make(chan struct{})
		}
		return buf, max(reached, k.last, w.from), group.change, nil
	}
	for _, number := range unseen[:min(len(unseen), maxPoll)] {
		buf, w.next = append(buf, h.events[number-h.first]), number+1
	}
	return buf, 0, nil, nil
}

// Peers returns the number of other watchers with the same scope.
func (w *Watcher) Peers() int {
	w.kind.mu.Lock()
	defer w.kind.mu.Unlock()
	return w.kind.scopes[w.scope].count - 1
}

// Close releases the Watcher.
func (w *Watcher) Close() {
	w.kind.mu.Lock()
	defer w.kind.mu.Unlock()
	group := w.kind.scopes[w.scope]
	if group.count--; group.count == 0 {
		delete(w.kind.scopes, w.scope)
	}
}

// matchingWatchersLocked returns the watchers whose scope includes an event.
func (k *Kind) matchingWatchersLocked(e Event) []*watchers {
	namespace, name := "", strings.TrimPrefix(e.Object.Key, k.Prefix)
	if k.Resource.Namespaced {
		namespace, name, _ = strings.Cut(name, "/")
	}
	var found []*watchers
	add := func(s Scope) {
		if w := k.scopes[s]; w != nil {
			found = append(found, w)
		}
	}
	add(Scope{})
	if namespace != "" {
		add(Scope{Namespace: namespace})
	}
	add(Scope{Namespace: namespace, Name: name})
	if k.Resource.Index == "" {
		return found
	}
	before := ""
	if e.Old != nil {
		if before = k.indexValue(e.Old); before != "" {
			add(Scope{Index: before})
		}
	}
	if e.Type != Deleted {
		if now := k.indexValue(e.Object); now != "" && now != before {
			add(Scope{Index: now})
		}
	}
	return found
}
