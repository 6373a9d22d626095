// Package superseded remembers which cached objects a controller has already updated, or has found
// to be outdated by a conflict.
//
// An informer shows an update only after a delay, which grows under load. Until then every further
// update would conflict, and each conflict costs the server as much as a write. A controller skips
// such an object instead. It must queue an object on each of its events, so that it returns to the
// object when the update arrives.
package superseded

import (
	"context"
	"strings"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
)

// Versions holds, by name, the resourceVersion that the last update replaced. The zero value is
// ready, and it is safe for concurrent use.
type Versions struct{ replaced sync.Map }

// Track returns an update method of a client that also records its effect in v.
func Track[T metav1.Object](v *Versions, update func(context.Context, T, metav1.UpdateOptions) (T, error)) func(context.Context, T, metav1.UpdateOptions) (T, error) {
	return func(ctx context.Context, obj T, options metav1.UpdateOptions) (T, error) {
		updated, err := update(ctx, obj, options)
		if outdated(err) || err == nil && updated.GetResourceVersion() != obj.GetResourceVersion() {
			v.replaced.Store(cache.MetaObjectToName(obj), obj.GetResourceVersion())
		}
		return updated, err
	}
}

// outdated does not match the conflict of a webhook, after which no event would come.
func outdated(err error) bool {
	return apierrors.IsConflict(err) && strings.Contains(err.Error(), "the object has been modified")
}

// Has reports whether an update has replaced this version of an object. If not, it forgets the object.
func (v *Versions) Has(cached metav1.Object) bool {
	name := cache.MetaObjectToName(cached)
	if version, _ := v.replaced.Load(name); version == cached.GetResourceVersion() {
		return true
	}
	v.Forget(name)
	return false
}

// Forget drops what is known of an object. Call it when the object is gone.
func (v *Versions) Forget(name cache.ObjectName) { v.replaced.Delete(name) }
