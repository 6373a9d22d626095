package write

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// Delete removes an object, or marks it as terminating if it has finalizers or a grace period. It
// returns the object's current state or, if it was removed, its last state.
func (w *Writer) Delete(ctx context.Context, t Target, o *metav1.DeleteOptions) (obj *cache.Object, removed bool, err error) {
	// For resources with graceful deletion, the response includes the deletion metadata.
	var ended registry.Object
	obj, removed, err = w.change(ctx, &t, func(old *cache.Object) (verdict, error) {
		if old == nil {
			return verdict{}, apierrors.NewNotFound(t.groupResource(), t.Name)
		}
		before, err := old.Decoded()
		if err != nil {
			return verdict{}, err
		}
		if err := checkPreconditions(&t, before, o.Preconditions); err != nil {
			return verdict{}, err
		}
		a := t.attributes(admission.Delete, nil, before)
		a.Deletion = o
		if err := admission.Admit(ctx, a, cluster{w}); err != nil {
			return verdict{}, err
		}
		if err := admission.Validate(ctx, a, cluster{w}); err != nil {
			return verdict{}, err
		}
		after := before.DeepCopyObject().(registry.Object)
		switch deletion(t.Resource, after, o, w.now()) {
		case remove:
			ended = after
			return verdict{}, nil
		case wait:
			return verdict{keep: true}, nil
		}
		return verdict{object: after}, nil
	})
	if err != nil || !removed || t.Resource.GracePeriod == nil {
		return obj, removed, err
	}
	value, err := codec.Store(t.Resource, ended)
	return cache.NewObject(t.Resource, obj.Key, obj.Revision, value, nil), true, err
}

func checkPreconditions(t *Target, obj registry.Object, p *metav1.Preconditions) error {
	if p == nil {
		return nil
	}
	// Kubernetes names the kind in this error, not the resource.
	kind := schema.GroupResource{Group: t.Resource.Group, Resource: t.Resource.Kind}
	const mismatch = "the %s in the precondition (%s) does not match the %[1]s in record (%[3]s). The object might have been %s"
	if p.UID != nil && *p.UID != obj.GetUID() {
		return apierrors.NewConflict(kind, t.Name, fmt.Errorf(mismatch, "UID", *p.UID, obj.GetUID(), "deleted and then recreated"))
	}
	if p.ResourceVersion != nil && *p.ResourceVersion != obj.GetResourceVersion() {
		return apierrors.NewConflict(kind, t.Name, fmt.Errorf(mismatch, "ResourceVersion", *p.ResourceVersion, obj.GetResourceVersion(), "modified"))
	}
	return nil
}
