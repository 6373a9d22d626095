package sidecar

import (
	"context"

	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/tools/cache"
)

// follow calls changed for every object of a resource and for every change, until ctx ends. Unlike an
// informer it keeps no objects, because every node would hold those of the whole cluster. It reports
// neither deletions nor previous versions.
func follow[T any](ctx context.Context, client cache.Getter, resource string, changed func(*T)) error {
	source := cache.NewListWatchFromClient(client, resource, "", fields.Everything())
	cache.NewReflectorWithOptions(source, new(T), notifier[T](changed), cache.ReflectorOptions{Name: resource}).RunWithContext(ctx)
	return nil
}

// notifier is a [cache.ReflectorStore] that only passes objects on.
type notifier[T any] func(*T)

func (n notifier[T]) Add(object any) error {
	n(object.(*T))
	return nil
}

func (n notifier[T]) Replace(objects []any, _ string) error {
	for _, object := range objects {
		n(object.(*T))
	}
	return nil
}

func (n notifier[T]) Update(object any) error { return n.Add(object) }
func (notifier[T]) Delete(any) error          { return nil }
func (notifier[T]) Resync() error             { return nil }
