package cache

import (
	"sort"

	"github.com/xebec-io/xebec/api/kv"
)

// EventType is the type of a watch event.
type EventType uint8

// The types of events.
const (
	Added EventType = iota
	Modified
	Deleted
)

// Event is one change of one object.
type Event struct {
	Type   EventType
	Object *Object // the new state; for a deletion, the last state with the deletion's revision
	Old    *Object // the previous state; nil for Added

	// indexed has the hashes of the field Resource.Index, before and after. A node that reconnects
	// looks at all recent events, and with these need not parse the pods of other nodes.
	indexed [2]uint32
}

// shrink releases the large forms of the revisions that the event has superseded.
func (e Event) shrink() {
	if e.Old != nil {
		e.Old.shrink()
	}
	if e.Type == Deleted {
		e.Object.shrink()
	}
}

// Limits of a resource's event history. A watcher that falls further behind must relist.
const (
	maxEvents       = 1 << 15
	maxHistoryBytes = 64 << 20
	maxIdleBytes    = 1 << 20 // above this, events that are older than sweepInterval are dropped
)

// freshEvents is the number of events for which a superseded object stays decoded. Watchers that
// keep up have seen it by then.
const freshEvents = 256

// history holds the recent events of a resource, numbered from 1. A watcher's cursor is such a
// number.
//
//	first         end
//	|             |
//	e e e e e e e .     every change after revision floor
type history struct {
	limit  int // maximum number of events
	events []Event
	first  uint64      // the number of events[0]
	floor  kv.Revision // revision of the newest dropped event
	bytes  int
	swept  uint64 // end() at the last sweep
}

func (h *history) end() uint64 { return h.first + uint64(len(h.events)) }

// manyObjects is the size from which a resource's current objects do not stay decoded either, unless
// they are read again or shared. Events are the usual case: many, and rarely read.
const manyObjects = 4096

func (h *history) add(e Event, many bool) {
	h.events = append(h.events, e)
	h.bytes += len(e.Object.Value)
	if i := len(h.events) - 1 - freshEvents; i >= 0 {
		h.events[i].shrink()
		if o := h.events[i].Object; many && !o.shared.Load() {
			o.shrink()
		}
	}
	for len(h.events) > h.limit || h.bytes > maxHistoryBytes && len(h.events) > 1 {
		h.dropOldest()
	}
}

// sweep drops the events that were already here at the last sweep, down to maxIdleBytes. Otherwise
// a burst of large objects would stay in memory until later events push it out.
func (h *history) sweep() {
	for h.first < h.swept && h.bytes > maxIdleBytes {
		h.dropOldest()
	}
	h.swept = h.end()
}

func (h *history) dropOldest() {
	dropped := &h.events[0]
	h.bytes -= len(dropped.Object.Value)
	h.floor = dropped.Object.Revision
	*dropped = Event{}
	h.events = h.events[1:]
	h.first++
}

// reset drops all events. It skips one number, so that a watcher at the end is now too old.
func (h *history) reset(floor kv.Revision) {
	*h = history{limit: h.limit, first: h.end() + 1, floor: floor}
}

// after returns the number of the first change after a revision.
func (h *history) after(revision kv.Revision) (uint64, error) {
	if revision < h.floor {
		return 0, &TooOldError{Asked: revision, Oldest: h.floor}
	}
	i := sort.Search(len(h.events), func(i int) bool { return h.events[i].Object.Revision > revision })
	return h.first + uint64(i), nil
}
