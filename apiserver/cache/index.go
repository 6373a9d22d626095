package cache

import (
	"maps"

	"github.com/xebec-io/xebec/apiserver/codec"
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

func (k *Kind) reindexLocked(e Event) {
	if k.Resource.Index == "" {
		return
	}
	if e.Old != nil {
		value := k.indexValue(e.Old)
		delete(k.index[value], e.Old)
		if len(k.index[value]) == 0 {
			delete(k.index, value)
		}
	}
	if e.Type == Deleted {
		return
	}
	if value := k.indexValue(e.Object); value != "" {
		if k.index[value] == nil {
			k.index[value] = map[*Object]struct{}{}
		}
		k.index[value][e.Object] = struct{}{}
	}
}

func (k *Kind) indexValue(o *Object) string {
	if value, ok := codec.Text(o.Value, k.Resource.IndexPath); ok {
		return value
	}
	obj, err := o.Decoded()
	if err != nil {
		return "" // readers of the object get the error
	}
	return k.Resource.Fields(obj)[k.Resource.Index]
}
