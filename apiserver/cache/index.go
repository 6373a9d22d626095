package cache

import (
	"hash/crc32"
	"maps"

	"github.com/xebec-io/xebec/api/kv"
)

// Indexed returns the objects whose indexed field (Resource.Index) has the given value, in no
// particular order.
func (k *Kind) Indexed(value string) []*Object {
	k.mu.Lock()
	defer k.mu.Unlock()
	found := make([]*Object, 0, len(k.index[value]))
	for o := range maps.Keys(k.index[value]) {
		found = append(found, o)
	}
	return found
}

// Select returns a snapshot that has at least the objects of a scope. For a value of the index it has
// only those, and must not be passed to Keep.
func (k *Kind) Select(scope Scope) State {
	reached := k.store.get()
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.selectLocked(scope, reached)
}

func (k *Kind) selectLocked(scope Scope, reached kv.Revision) State {
	if scope.Index == "" {
		return k.stateLocked(reached)
	}
	items := newItems()
	for o := range k.index[scope.Index] {
		items.ReplaceOrInsert(o)
	}
	return State{Revision: max(reached, k.last), Since: k.last, items: items}
}

func indexHash(value string) uint32 { return crc32.ChecksumIEEE([]byte(value)) }

// reindexLocked returns the value for Event.indexed.
func (k *Kind) reindexLocked(e Event) (hashes [2]uint32) {
	if k.Resource.Index == "" {
		return hashes
	}
	if e.Old != nil {
		value := k.indexValue(e.Old)
		hashes[0] = indexHash(value)
		delete(k.index[value], e.Old)
		if len(k.index[value]) == 0 {
			delete(k.index, value)
		}
	}
	if e.Type == Deleted {
		return hashes
	}
	if value := k.indexValue(e.Object); value != "" {
		if k.index[value] == nil {
			k.index[value] = map[*Object]struct{}{}
		}
		k.index[value][e.Object], hashes[1] = struct{}{}, indexHash(value)
	}
	return hashes
}

func (k *Kind) indexValue(o *Object) string {
	value, _ := o.Field(k.Resource.Index) // readers of the object get the error
	return value
}
