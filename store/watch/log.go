// Package watch fans out the store's changes to watchers.
//
// A Cursor is one watcher, and holds little more than the next revision that it needs. Cursors with
// the same Interest (span, filters, previous values) form a group. Log matches each event once per
// group instead of once per watcher, and keeps the matches in the group's window, a buffer that all
// its cursors share. A slow watcher therefore costs only its position, and an event that has no
// watcher costs nothing.
//
// The total size of the windows is bounded, and the oldest revisions are evicted first. If a cursor
// needs a revision that is not in its window, Poll says so. The caller then reads that part from
// the history on disk and returns to the window.
//
// The events of one revision are never split.
package watch

import (
	"slices"
	"sync"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/ring"
)

// Limits on one Poll. A single revision that exceeds them is returned whole.
const (
	maxEvents = 1000
	maxBytes  = 1 << 20
)

// The memory cost of an event beyond its key and values, and of a batch beyond its events. The
// latter also covers what remains of a group without watchers until its batches have left
// Log.order.
const (
	eventOverhead = 160
	batchOverhead = 256
)

// Interest is a watcher's filter: the span and the kinds of events that it wants.
type Interest struct {
	kv.Span
	PrevKV   bool
	NoPut    bool
	NoDelete bool
}

// Wants reports whether events of the type pass the filters.
func (i *Interest) Wants(t kv.EventType) bool {
	return !(i.NoPut && t == kv.EventPut || i.NoDelete && t == kv.EventDelete)
}

// Batch is the events of one revision that match a group.
type Batch struct {
	Revision kv.Revision
	Events   []kv.Event
	bytes    int64
}

// Log matches events to watchers. All methods are safe for concurrent use, but only one goroutine
// may call Append and Skip.
type Log struct {
	max int64

	mu       sync.Mutex
	revision kv.Revision // newest that was appended
	bytes    int64       // held by all windows
	// order is the eviction queue: the group of every batch in every window, oldest first. It still
	// has entries for the batches of removed groups.
	order    ring.Queue[*group]
	old      int // how many entries of order were there at the last Expire
	groups   map[groupKey]*group
	singles  map[string][]*group // groups of a single key
	ranges   intervals           // all others
	watchers int
	previous int // groups that want previous values
	closed   error
}

type groupKey struct {
	key, end                string
	prevKV, noPut, noDelete bool
}

// group is the set of watchers with the same Interest.
type group struct {
	Interest
	key     groupKey
	members map[*Cursor]struct{}
	idle    []*Cursor // the cursors to notify at the next match

	from   kv.Revision // the window has every match from this revision on
	window ring.Queue[Batch]
	joined joined
}

// joined caches the last Poll's concatenation of several batches, until the window changes.
type joined struct {
	first, last kv.Revision
	events      []kv.Event
}

// NewLog returns a log whose windows hold at most maxBytes, and that starts after revision.
func NewLog(maxBytes int64, revision kv.Revision) *Log {
	return &Log{max: maxBytes, revision: revision, groups: map[groupKey]*group{}, singles: map[string][]*group{}}
}

// Append adds the events of one revision, in order. previous returns the key-value that the i-th
// event replaced, or nil, and is called only if a watcher asked for it. If it fails, the log is
// closed with its error, so that no cursor sees a partial revision.
func (l *Log) Append(revision kv.Revision, events []kv.Event, previous func(i int) (*kv.KeyValue, error)) error {
	wake, err := l.append(revision, events, previous)
	for _, ready := range wake {
		ready()
	}
	if err != nil {
		l.Close(err)
	}
	return err
}

// Skip advances the log to a revision if there are no watchers, and reports whether it did. The
// caller then need not build the events up to that revision.
func (l *Log) Skip(revision kv.Revision) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.groups) > 0 {
		return false
	}
	l.revision = revision
	return true
}

func (l *Log) append(revision kv.Revision, events []kv.Event, previous func(i int) (*kv.KeyValue, error)) ([]func(), error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.revision = revision
	if len(l.groups) == 0 || l.closed != nil {
		return nil, l.closed
	}
	var touched []*group
	for i := range events {
		var prev *kv.KeyValue
		asked := false
		l.match(events[i].KV.Key, func(g *group) {
			if !g.Wants(events[i].Type) {
				return
			}
			event := events[i]
			if g.PrevKV {
				if !asked {
					var err error
					if prev, err = previous(i); err != nil && l.closed == nil {
						l.closed = err
					}
					asked = true
				}
				event.PrevKV = prev
			}
			if g.add(revision, event) {
				touched = append(touched, g)
			}
		})
	}
	var wake []func()
	for _, g := range touched {
		l.order.Push(g)
		l.bytes += g.window.At(g.window.Len() - 1).bytes
		wake = g.wake(wake)
	}
	l.trim()
	return wake, l.closed
}

// match calls f for every group whose span contains the key.
func (l *Log) match(key []byte, f func(*group)) {
	for _, g := range l.singles[string(key)] {
		f(g)
	}
	l.ranges.stab(key, f)
}

// add appends an event to the group's window and reports whether it is the first of its revision.
func (g *group) add(revision kv.Revision, event kv.Event) bool {
	first := g.window.Len() == 0 || g.window.At(g.window.Len()-1).Revision != revision
	if first {
		g.window.Push(Batch{Revision: revision, bytes: batchOverhead})
		g.joined = joined{}
	}
	b := g.window.At(g.window.Len() - 1)
	b.Events = append(b.Events, event)
	b.bytes += eventBytes(&event)
	return first
}

// wake appends the ready functions of the idle members to calls, and marks them as not idle.
func (g *group) wake(calls []func()) []func() {
	for _, c := range g.idle {
		c.idle = false
		calls = append(calls, c.ready)
	}
	clear(g.idle)
	g.idle = g.idle[:0]
	return calls
}

func eventBytes(e *kv.Event) int64 {
	n := eventOverhead + len(e.KV.Key) + len(e.KV.Value)
	if e.PrevKV != nil {
		n += len(e.PrevKV.Value)
	}
	return int64(n)
}

// trim evicts the oldest batches until the windows are within their bound.
func (l *Log) trim() {
	for l.bytes > l.max {
		l.evict()
	}
}

// evict drops the oldest batch.
func (l *Log) evict() {
	l.old = max(l.old-1, 0)
	g := l.order.Pop()
	if len(g.members) == 0 {
		l.bytes -= batchOverhead
		return
	}
	b := g.window.Pop()
	g.joined = joined{}
	g.from = b.Revision + 1
	l.bytes -= b.bytes
}

// Expire evicts the batches that were already there at the previous call, so that a burst of writes
// does not hold memory for ever. A cursor that still needs them continues from the history.
func (l *Log) Expire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.old > 0 {
		l.evict()
	}
	l.old = l.order.Len()
}

// Reset is called after a snapshot has replaced the store's state. It clears all windows and wakes
// the idle cursors, which continue from the new history.
func (l *Log) Reset(revision kv.Revision) {
	l.mu.Lock()
	var wake []func()
	for _, g := range l.groups {
		for c := range g.members {
			if c.next >= g.from && g.after(c.next) == g.window.Len() {
				c.next = max(c.next, l.revision+1) // it has seen everything so far
			}
		}
		wake = g.wake(wake)
		g.window, g.joined = ring.Queue[Batch]{}, joined{}
		g.from = revision + 1
	}
	l.order = ring.Queue[*group]{}
	l.bytes, l.old = 0, 0
	l.revision = revision
	l.mu.Unlock()
	for _, ready := range wake {
		ready()
	}
}

// Close ends all cursors: from now on they return err.
func (l *Log) Close(err error) {
	l.mu.Lock()
	if l.closed == nil {
		l.closed = err
	}
	var wake []func()
	for _, g := range l.groups {
		wake = g.wake(wake)
	}
	l.mu.Unlock()
	for _, ready := range wake {
		ready()
	}
}

// Closed reports whether Close was called.
func (l *Log) Closed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closed != nil
}

// Watchers returns how many cursors are open.
func (l *Log) Watchers() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.watchers
}

// slowBatches is the backlog beyond which a cursor is slow. It is the size of etcd's buffer.
const slowBatches = 128

// Slow returns how many cursors read from the history or have a long backlog.
func (l *Log) Slow() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range l.groups {
		if len(g.idle) == len(g.members) {
			continue
		}
		for c := range g.members {
			if c.next < g.from || g.window.Len()-g.after(c.next) > slowBatches {
				n++
			}
		}
	}
	return n
}

// WantsPrevious reports whether any open cursor has asked for previous values.
func (l *Log) WantsPrevious() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.previous > 0
}

// after returns the position in the window of the first batch at next or later.
func (g *group) after(next kv.Revision) int {
	low, high := 0, g.window.Len()
	for low < high {
		if mid := (low + high) / 2; g.window.At(mid).Revision < next {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// join returns the group for an interest, creating it if necessary.
func (l *Log) join(i Interest) *group {
	key := groupKey{string(i.Key), string(i.End), i.PrevKV, i.NoPut, i.NoDelete}
	g := l.groups[key]
	if g == nil {
		g = &group{Interest: i, key: key, members: map[*Cursor]struct{}{}, from: l.revision + 1}
		l.groups[key] = g
		if i.PrevKV {
			l.previous++
		}
		if i.Single() {
			l.singles[key.key] = append(l.singles[key.key], g)
		} else {
			l.ranges.insert(g)
		}
	}
	return g
}

// leave removes a group that has no members.
func (l *Log) leave(g *group) {
	delete(l.groups, g.key)
	if g.PrevKV {
		l.previous--
	}
	if g.Single() {
		rest := slices.DeleteFunc(l.singles[g.key.key], func(other *group) bool { return other == g })
		if len(rest) == 0 {
			delete(l.singles, g.key.key)
		} else {
			l.singles[g.key.key] = rest
		}
	} else {
		l.ranges.remove(g)
	}
	for g.window.Len() > 0 {
		l.bytes -= g.window.Pop().bytes - batchOverhead
	}
}
