// Package lease tracks which leases exist and when they expire.
//
// It has two independent parts. Table is replicated state: it is the same on every member, changes
// only through applied commands, and has no notion of time. Clock runs only on the leader. It turns
// the passage of time into commands, revocations and checkpoints of the remaining TTL, which then
// change every member's Table.
package lease

import (
	"maps"
	"slices"
	"sync"

	"github.com/xebec-io/xebec/api/kv"
)

// Lease is the replicated state of a lease.
type Lease struct {
	ID        kv.LeaseID
	TTL       int64    // seconds, as granted
	Remaining int64    // seconds that were left at the last checkpoint; 0: the full TTL
	Keys      []string // the attached keys, sorted; set only by Table.Get
}

// Table holds the leases and their attached keys. One goroutine modifies it, and any may read it.
type Table struct {
	mu     sync.RWMutex
	leases map[kv.LeaseID]*entry
}

type entry struct {
	ttl, remaining int64
	keys           map[string]struct{}
}

// NewTable returns an empty table.
func NewTable() *Table { return &Table{leases: map[kv.LeaseID]*entry{}} }

// Put adds a lease, or updates its TTL and remaining time.
func (t *Table) Put(l Lease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.leases[l.ID]
	if e == nil {
		e = &entry{keys: map[string]struct{}{}}
		t.leases[l.ID] = e
	}
	e.ttl, e.remaining = l.TTL, l.Remaining
}

// Delete removes a lease.
func (t *Table) Delete(id kv.LeaseID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.leases, id)
}

// Attach binds a key to a lease; nothing happens if there is no such lease.
func (t *Table) Attach(id kv.LeaseID, key []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.leases[id]; e != nil {
		e.keys[string(key)] = struct{}{}
	}
}

// Detach undoes Attach.
func (t *Table) Detach(id kv.LeaseID, key []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.leases[id]; e != nil {
		delete(e.keys, string(key))
	}
}

// Has reports whether the lease exists.
func (t *Table) Has(id kv.LeaseID) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.leases[id] != nil
}

// Get returns a lease with its keys.
func (t *Table) Get(id kv.LeaseID) (Lease, bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	e := t.leases[id]
	if e == nil {
		return Lease{}, false
	}
	l := e.lease(id)
	l.Keys = slices.Sorted(maps.Keys(e.keys))
	return l, true
}

// All returns the leases in order of their IDs, without the keys.
func (t *Table) All() []Lease {
	t.mu.RLock()
	defer t.mu.RUnlock()
	all := make([]Lease, 0, len(t.leases))
	for id, e := range t.leases {
		all = append(all, e.lease(id))
	}
	slices.SortFunc(all, func(a, b Lease) int {
		if a.ID < b.ID {
			return -1
		}
		return 1
	})
	return all
}

func (e *entry) lease(id kv.LeaseID) Lease {
	return Lease{ID: id, TTL: e.ttl, Remaining: e.remaining}
}
