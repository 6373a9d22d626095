// Package informer adds typed event handlers and a trimming transform to client-go's informers.
package informer

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/component"
)

// Watch calls handler for each change that i sees, including the objects that exist at the start,
// until ctx ends. old is nil for an added object, and new is nil for a deleted one. Both are shared
// with the cache: copy before changing. A panic in handler fails the component of ctx. synced reports
// whether handler was called for all objects that existed at the start.
//
// After a relist, an informer reports an object that was deleted and recreated as one update. Watch
// passes that on as a deletion and an addition, so old and new always have the same UID.
func Watch[T any](ctx context.Context, i cache.SharedInformer, handler func(old, new *T)) (synced cache.InformerSynced, err error) {
	return watch(ctx, i, true, handler)
}

// WatchChanges is Watch without the calls for the objects that exist at the start.
func WatchChanges[T any](ctx context.Context, i cache.SharedInformer, handler func(old, new *T)) (synced cache.InformerSynced, err error) {
	return watch(ctx, i, false, handler)
}

func watch[T any](ctx context.Context, i cache.SharedInformer, wantsInitial bool, handler func(old, new *T)) (cache.InformerSynced, error) {
	if ctx.Err() != nil {
		return func() bool { return false }, nil
	}
	changed := func(old, new *T) { component.Guard(ctx, func() { handler(old, new) }) }
	registration, err := i.AddEventHandler(cache.ResourceEventHandlerDetailedFuncs{
		AddFunc: func(obj any, initial bool) {
			if wantsInitial || !initial {
				changed(nil, obj.(*T))
			}
		},
		UpdateFunc: func(old, new any) {
			if old.(metav1.Object).GetUID() == new.(metav1.Object).GetUID() {
				changed(old.(*T), new.(*T))
				return
			}
			changed(old.(*T), nil)
			changed(nil, new.(*T))
		},
		DeleteFunc: func(obj any) {
			if last, ok := obj.(cache.DeletedFinalStateUnknown); ok {
				obj = last.Obj
			}
			if gone, ok := obj.(*T); ok {
				changed(gone, nil)
			}
		},
	})
	if err != nil {
		return nil, fmt.Errorf("watch %T: %w", *new(T), err)
	}
	context.AfterFunc(ctx, func() { _ = i.RemoveEventHandler(registration) }) // fails only for a foreign handle
	return registration.HasSynced, nil
}

// Trim is a transform that drops managedFields. They are often the largest part of an object, and
// only the API server reads them.
func Trim(obj any) (any, error) {
	if accessor, err := meta.Accessor(obj); err == nil {
		accessor.SetManagedFields(nil)
	}
	return obj, nil
}
