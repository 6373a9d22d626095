package informer

import (
	"fmt"

	"k8s.io/client-go/tools/cache"
)

// AddIndex adds an index to an informer unless it has one of that name, as it does for a component
// that restarts. It is safe for concurrent use, which a look at GetIndexers is not.
func AddIndex[T any](i cache.SharedIndexInformer, name string, keys func(T) []string) error {
	err := i.AddIndexers(cache.Indexers{name: func(obj any) ([]string, error) {
		if keys, ok := obj.(anyOf); ok {
			return keys, nil
		}
		return keys(obj.(T)), nil
	}})
	if _, missing := i.GetIndexer().IndexKeys(name, ""); missing != nil {
		return fmt.Errorf("add index %s: %w", name, err)
	}
	return nil
}

// Get returns an object from an informer's cache, or nil.
func Get[T any](i cache.SharedInformer, namespace, name string) *T {
	obj, _, _ := i.GetStore().GetByKey(cache.NewObjectName(namespace, name).String())
	found, _ := obj.(*T)
	return found
}

// List returns all objects in an informer's cache, in no order.
func List[T any](i cache.SharedInformer) []*T { return typed[*T](i.GetStore().List(), nil) }

// ByIndex returns the objects with a key in an index, in no order. It panics if there is no such index.
func ByIndex[T any](from cache.Indexer, name, key string) []*T {
	return typed[*T](from.ByIndex(name, key))
}

func typed[T any](found []any, err error) []T {
	if err != nil {
		panic(err) // An empty result would make a controller delete things.
	}
	list := make([]T, len(found))
	for i, obj := range found {
		list[i] = obj.(T)
	}
	return list
}

// index is an informer's index over objects of the pointer type T.
type index[T any] struct {
	indexer cache.Indexer
	name    string
}

// anyOf asks an index for the objects that have one of several keys, in one atomic read.
type anyOf []string

func newIndex[T any](i cache.SharedIndexInformer, name string, keys func(T) []string) index[T] {
	_ = AddIndex(i, name, keys) // This fails if the informer has stopped, which find reports.
	return index[T]{i.GetIndexer(), name}
}

func (x index[T]) find(keys ...string) []T { return typed[T](x.indexer.Index(x.name, anyOf(keys))) }
