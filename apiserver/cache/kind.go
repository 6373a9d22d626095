package cache

import (
	"fmt"
	"strings"
	"sync"

	"github.com/google/btree"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
)

// Kind is the watch cache of one resource. It holds the current objects in key order and the recent
// events in revision order.
type Kind struct {
	Resource *registry.Resource
	Prefix   string // key prefix, such as /registry/pods/

	source storage.KV
	store  *progress // the revision of the whole cache

	mu        sync.Mutex // guards the fields below; never held while encoding or waiting
	items     *btree.BTreeG[*Object]
	last      kv.Revision // revision of this resource's newest event
	history   history
	scopes    map[Scope]*watchers
	snapshots []State
	// written holds, by key, this server's writes that the store's watch has not delivered yet.
	written map[string]*Object
	index   map[string]map[*Object]struct{} // by the value of the field Resource.Index
	ended   bool                            // the resource was replaced; no more events
}

func newKind(r *registry.Resource, source storage.KV, store *progress) *Kind {
	return &Kind{
		Resource: r, Prefix: "/registry/" + r.Prefix + "/", source: source, store: store, items: newItems(), history: history{limit: maxEvents},
		scopes: map[Scope]*watchers{}, written: map[string]*Object{}, index: map[string]map[*Object]struct{}{},
	}
}

func newItems() *btree.BTreeG[*Object] {
	return btree.NewG(32, func(a, b *Object) bool { return a.Key < b.Key })
}

// Key returns the store key of an object.
func (k *Kind) Key(namespace, name string) string {
	if k.Resource.Namespaced {
		return k.Prefix + namespace + "/" + name
	}
	return k.Prefix + name
}

// Get returns the object with a key, or nil.
func (k *Kind) Get(key string) *Object {
	k.mu.Lock()
	defer k.mu.Unlock()
	o, _ := k.items.Get(&Object{Key: key})
	return o
}

func (k *Kind) replaced(key []byte, revision kv.Revision) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	number, err := k.history.after(revision - 1)
	if err != nil {
		return nil
	}
	for _, e := range k.history.events[number-k.history.first:] {
		if e.Object.Revision > revision {
			break
		} else if e.Old != nil && e.Object.Key == string(key) {
			return e.Old.Value
		}
	}
	return nil
}

// Len is the number of objects.
func (k *Kind) Len() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.items.Len()
}

// State is an immutable snapshot of all objects of a resource at one revision.
type State struct {
	Revision kv.Revision // the store revision of the snapshot
	Since    kv.Revision // the snapshot is valid for all revisions from Since to Revision
	items    *btree.BTreeG[*Object]
}

// State returns a snapshot of the current objects.
func (k *Kind) State() State {
	reached := k.store.get() // read before locking, so that items has every event up to it
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stateLocked(reached)
}

// Since returns State().Since without taking a snapshot. An earlier State with the same Since is
// still current.
func (k *Kind) Since() kv.Revision {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.last
}

func (k *Kind) stateLocked(reached kv.Revision) State {
	return State{Revision: max(reached, k.last), Since: k.last, items: k.items.Clone()}
}

// Range calls visit in key order for the objects with a key prefix, starting at the key from (""
// for the first), until visit returns false.
func (s State) Range(prefix, from string, visit func(*Object) bool) {
	s.items.AscendGreaterOrEqual(&Object{Key: max(prefix, from)}, func(o *Object) bool {
		return strings.HasPrefix(o.Key, prefix) && visit(o)
	})
}

// Wrote primes the cache with an object that this server has just written, so that watchers and
// readers reuse the decoding and encoding done for the response. It returns the Object to respond
// with, which is the cached one if the store's watch delivered it first.
func (k *Kind) Wrote(o *Object) *Object {
	k.mu.Lock()
	defer k.mu.Unlock()
	if o.resource != k.Resource { // the resource was replaced meanwhile
		return o
	}
	if k.last < o.Revision {
		if k.written[o.Key] = o; o.large() {
			o.shrink()
		}
	} else if known, ok := k.items.Get(o); ok && known.Revision == o.Revision {
		return known
	}
	return o
}

// objectForEventLocked returns the Object for a store event. It reuses one passed to Wrote.
func (k *Kind) objectForEventLocked(pair *kv.KeyValue) *Object {
	if o := k.written[string(pair.Key)]; o != nil && o.Revision == pair.ModRevision {
		return o
	}
	return &Object{Key: string(pair.Key), Revision: pair.ModRevision, Value: pair.Value, resource: k.Resource}
}

// apply applies the events of one watch response. All events of a revision arrive in one call.
func (k *Kind) apply(events []kv.Event) {
	k.mu.Lock()
	defer k.mu.Unlock()
	woken := map[*watchers]struct{}{}
	for i := range events {
		e := &events[i]
		o := k.objectForEventLocked(&e.KV)
		if w := k.written[o.Key]; w != nil && w.Revision <= o.Revision {
			delete(k.written, o.Key)
		}
		old, _ := k.items.Get(o)
		var change Event
		switch {
		case e.Type == kv.EventDelete && old == nil:
			continue // created and deleted within a compacted range
		case e.Type == kv.EventDelete:
			k.items.Delete(old)
			change = Event{Type: Deleted, Object: old.At(o.Revision), Old: old}
		default:
			k.items.ReplaceOrInsert(o)
			change = Event{Type: Added, Object: o, Old: old}
			if old != nil {
				change.Type = Modified
			}
		}
		k.last = e.KV.ModRevision
		change.indexed = k.reindexLocked(change)
		k.history.add(change, k.items.Len() > manyObjects)
		for _, w := range k.matchingWatchersLocked(change) {
			w.add(&k.history)
			woken[w] = struct{}{}
		}
	}
	for w := range woken {
		w.wake()
	}
	k.dropOldSnapshotsLocked()
}

// reset replaces all objects with a full list at a revision. Existing watchers get a TooOldError.
func (k *Kind) reset(items *btree.BTreeG[*Object], revision kv.Revision) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.items, k.last, k.snapshots = items, revision, nil
	k.written, k.index = map[string]*Object{}, map[string]map[*Object]struct{}{}
	items.Ascend(func(o *Object) bool {
		k.reindexLocked(Event{Type: Added, Object: o})
		return true
	})
	k.history.reset(revision)
	for _, w := range k.scopes {
		w.numbers, w.lost = nil, k.history.end()
		w.wake()
	}
}

// TooOldError means that the events after a revision are no longer in the history.
type TooOldError struct{ Asked, Oldest kv.Revision }

func (e *TooOldError) Error() string {
	return fmt.Sprintf("too old resource version: %d (%d)", e.Asked, e.Oldest)
}
