package watch

import (
	"slices"

	"github.com/xebec-io/xebec/api/kv"
)

// Cursor is one watcher's position in the Log. It is not safe for concurrent use.
type Cursor struct {
	log    *Log
	group  *group
	next   kv.Revision // the first revision that it has not seen
	ready  func()
	idle   bool // in group.idle
	closed bool
}

// Found is the kind of result that Poll returns.
type Found int

const (
	// Events means that there are events.
	Events Found = iota
	// Nothing means that the cursor has seen everything up to the revision. Its ready function is
	// called once, as soon as there is more.
	Nothing
	// Gone means that the cursor's next revision is not in the window, because it was evicted or
	// predates the group. The caller must read up to the returned revision from the history.
	Gone
)

// Open returns a cursor that starts at revision start, or after the newest revision if start is 0.
// ready is called on the goroutine that appends, and must not block or call back into the log.
func (l *Log) Open(i Interest, start kv.Revision, ready func()) *Cursor {
	l.mu.Lock()
	defer l.mu.Unlock()
	if start == 0 {
		start = l.revision + 1
	}
	c := &Cursor{log: l, group: l.join(i), next: start, ready: ready}
	c.group.members[c] = struct{}{}
	l.watchers++
	return c
}

// Close ends the cursor. Further calls do nothing.
func (c *Cursor) Close() {
	l := c.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.closed {
		return
	}
	c.closed = true
	l.watchers--
	g := c.group
	delete(g.members, c)
	if c.idle {
		g.idle = slices.DeleteFunc(g.idle, func(other *Cursor) bool { return other == c })
	}
	if len(g.members) == 0 {
		l.leave(g)
	}
}

// Next returns the first revision that the cursor has not seen.
func (c *Cursor) Next() kv.Revision {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	return c.next
}

// Advance records that everything before next has been read from the history.
func (c *Cursor) Advance(next kv.Revision) {
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	c.next = max(c.next, next)
}

// Poll returns the next events, and the revision up to which the cursor has then seen everything.
// The events are shared with other cursors.
func (c *Cursor) Poll() ([]kv.Event, kv.Revision, Found, error) {
	l := c.log
	l.mu.Lock()
	defer l.mu.Unlock()
	g := c.group
	switch {
	case l.closed != nil:
		return nil, 0, Nothing, l.closed
	case c.closed:
		return nil, 0, Nothing, kv.ErrStopped
	case c.next < g.from:
		return nil, min(g.from-1, l.revision), Gone, nil
	}
	first := g.after(c.next)
	if first == g.window.Len() {
		c.next = max(c.next, l.revision+1)
		if !c.idle {
			c.idle = true
			g.idle = append(g.idle, c)
		}
		return nil, l.revision, Nothing, nil
	}
	events, end := g.take(first)
	revision := l.revision
	if end < g.window.Len() {
		revision = g.window.At(end - 1).Revision
	}
	c.next = revision + 1
	return events, revision, Events, nil
}

// take collects batches starting at position first, up to the limits of one Poll, and returns the
// position after them. Cursors at the same position share the same slice.
func (g *group) take(first int) ([]kv.Event, int) {
	b := g.window.At(first)
	count, bytes, end := len(b.Events), b.bytes, first+1
	for ; end < g.window.Len(); end++ {
		b := g.window.At(end)
		if count+len(b.Events) > maxEvents || bytes+b.bytes > maxBytes {
			break
		}
		count += len(b.Events)
		bytes += b.bytes
	}
	if end == first+1 {
		return b.Events[:count:count], end
	}
	last := g.window.At(end - 1).Revision
	if g.joined.first != b.Revision || g.joined.last != last {
		events := make([]kv.Event, 0, count)
		for i := first; i < end; i++ {
			events = append(events, g.window.At(i).Events...)
		}
		g.joined = joined{b.Revision, last, events}
	}
	return g.joined.events, end
}
