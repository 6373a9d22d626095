package informer

import (
	"fmt"

	"k8s.io/client-go/tools/cache"
)

// AddIndex adds an index to an informer unless it has one of that name, as it does for a component
// that restarts. It is safe for concurrent use, which a look at GetIndexers is not.
func AddIndex[T any](i cache.SharedIndexInformer, name string, keys func(*T) []string) error {
	err := i.AddIndexers(cache.Indexers{name: func(obj any) ([]string, error) { return keys(obj.(*T)), nil }})
	if _, missing := i.GetIndexer().IndexKeys(name, ""); missing != nil {
		return fmt.Errorf("add index %s: %w", name, err)
	}
	return nil
}

// ByIndex returns the objects with a key in an index of [AddIndex], in no order.
func ByIndex[T any](from cache.Indexer, name, key string) []*T {
	found, _ := from.ByIndex(name, key) // fails only for an unknown index
	list := make([]*T, len(found))
	for i, obj := range found {
		list[i] = obj.(*T)
	}
	return list
}
