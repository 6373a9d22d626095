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

// Kind holds the objects of one resource: the present ones in order of their keys, and the last changes in order of their revisions.
type Kind struct {
	Resource *registry.Resource
	Prefix   string // of the keys: /registry/pods/

	source storage.KV
	store  *progress // of the whole cache

	mu      sync.Mutex // guards everything below; held for moments only, never while encoding or waiting
	items   *btree.BTreeG[*Object]
	last    kv.Revision // of the newest change here
	history history
	scopes  map[Scope]*watchers
	past    []State
	written map[string]*Object              // what this server wrote and the store's watch has yet to bring, by key
	index   map[string]map[*Object]struct{} // by the value of the field that Resource.Index names; nil without one
	ended   bool                            // nothing more comes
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

// Key is where an object of this kind is stored.
func (k *Kind) Key(namespace, name string) string {
	if k.Resource.Namespaced {
		return k.Prefix + namespace + "/" + name
	}
	return k.Prefix + name
}

// Get returns the object that a key holds, or nil.
func (k *Kind) Get(key string) *Object {
	k.mu.Lock()
	defer k.mu.Unlock()
	o, _ := k.items.Get(&Object{Key: key})
	return o
}

// Len is the number of objects.
func (k *Kind) Len() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.items.Len()
}

// State is everything of a kind at one revision. It does not change.
type State struct {
	Revision kv.Revision // of the store
	Since    kv.Revision // the state is the same at every revision from here to Revision
	items    *btree.BTreeG[*Object]
}

// State returns the present state.
func (k *Kind) State() State {
	reached := k.store.get() // before the lock: every change up to here is in items
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stateLocked(reached)
}

// Since returns the field of that name of the present state: an earlier State with the same is still true.
func (k *Kind) Since() kv.Revision {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.last
}

func (k *Kind) stateLocked(reached kv.Revision) State {
	return State{Revision: max(reached, k.last), Since: k.last, items: k.items.Clone()}
}

// Range calls visit for the objects whose keys begin with prefix, from a key on ("" for all), in order, until it returns false.
func (s State) Range(prefix, from string, visit func(*Object) bool) {
	s.items.AscendGreaterOrEqual(&Object{Key: max(prefix, from)}, func(o *Object) bool {
		return strings.HasPrefix(o.Key, prefix) && visit(o)
	})
}

// Wrote tells about an object that this server has just written, so that what is decoded and encoded of it for the answer serves everybody.
// It returns the one to answer with, which is the cache's if the store's watch was faster.
func (k *Kind) Wrote(o *Object) *Object {
	k.mu.Lock()
	defer k.mu.Unlock()
	if o.resource != k.Resource { // the kind has new rules
		return o
	}
	if k.last < o.Revision {
		k.written[o.Key] = o
	} else if known, ok := k.items.Get(o); ok && known.Revision == o.Revision {
		return known
	}
	return o
}

// arrivedLocked returns the object of a change.
func (k *Kind) arrivedLocked(pair *kv.KeyValue) *Object {
	if o := k.written[string(pair.Key)]; o != nil && o.Revision == pair.ModRevision {
		return o
	}
	return &Object{Key: string(pair.Key), Revision: pair.ModRevision, Value: pair.Value, resource: k.Resource}
}

// apply takes over the changes of one answer of the store's watch. Those of one revision come in one call.
func (k *Kind) apply(events []kv.Event) {
	k.mu.Lock()
	defer k.mu.Unlock()
	woken := map[*watchers]struct{}{}
	for i := range events {
		e := &events[i]
		o := k.arrivedLocked(&e.KV)
		if w := k.written[o.Key]; w != nil && w.Revision <= o.Revision {
			delete(k.written, o.Key)
		}
		old, _ := k.items.Get(o)
		var change Event
		switch {
		case e.Type == kv.EventDelete && old == nil:
			continue // a deletion of what came and went within a compacted stretch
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
		k.history.add(change)
		k.reindexLocked(change)
		for _, w := range k.concernedLocked(change) {
			w.last = k.history.end()
			woken[w] = struct{}{}
		}
	}
	for w := range woken {
		w.wake()
	}
	k.forgetLocked()
}

// reset starts anew from a full state at a revision. Watchers that were here lose their place.
func (k *Kind) reset(items *btree.BTreeG[*Object], revision kv.Revision) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.items, k.last, k.past = items, revision, nil
	k.written, k.index = map[string]*Object{}, map[string]map[*Object]struct{}{}
	items.Ascend(func(o *Object) bool {
		k.reindexLocked(Event{Type: Added, Object: o})
		return true
	})
	k.history.reset(revision)
	for _, w := range k.scopes {
		w.last = k.history.end()
		w.wake()
	}
}

// TooOldError says that the changes after a revision are no longer known.
type TooOldError struct{ Asked, Oldest kv.Revision }

func (e *TooOldError) Error() string {
	return fmt.Sprintf("too old resource version: %d (%d)", e.Asked, e.Oldest)
}
