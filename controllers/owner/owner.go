// Package owner implements the rules for controller references. An object has at most one
// controller, named in its ownerReferences. A controller adopts orphans that match its selector and
// releases objects that no longer match.
package owner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

type claim int

const (
	ignore  claim = iota // it has another controller, or has none and does not match
	keep                 // it is ours and matches
	adopt                // it matches and has no controller
	release              // it is ours and stopped matching
)

// judge decides about obj. A controller that is being deleted neither adopts nor releases.
func judge(controller metav1.Object, selector labels.Selector, obj metav1.Object) claim {
	matches := selector.Matches(labels.Set(obj.GetLabels()))
	ref := metav1.GetControllerOfNoCopy(obj)
	switch {
	case ref != nil && ref.UID != controller.GetUID():
		return ignore
	case ref != nil && matches:
		return keep
	case controller.GetDeletionTimestamp() != nil || obj.GetDeletionTimestamp() != nil:
		return ignore
	case ref != nil:
		return release
	case matches:
		return adopt
	}
	return ignore
}

// Claims adopts and releases objects of type T for one controller (a ControllerRefManager).
type Claims[T metav1.Object] struct {
	Controller metav1.Object
	Kind       schema.GroupVersionKind // of the controller
	Selector   *metav1.LabelSelector
	// Live reads the controller from the server. If a deleted controller adopted an object, the
	// garbage collector would delete that too.
	Live func(context.Context) (metav1.Object, error)
	// Patch sends a merge patch for the named object.
	Patch func(ctx context.Context, name string, patch []byte) (T, error)
}

// Settle claims objects: it adopts and releases them, and returns those that the controller owns.
func (c Claims[T]) Settle(ctx context.Context, objects []T) ([]T, error) {
	selector, err := metav1.LabelSelectorAsSelector(c.Selector)
	if err != nil {
		return nil, fmt.Errorf("selector: %w", err)
	}
	var ours []T
	var failures []error
	checked := false
	for _, obj := range objects {
		refs := obj.GetOwnerReferences()
		switch judge(c.Controller, selector, obj) {
		case ignore:
			continue
		case keep:
			ours = append(ours, obj)
			continue
		case adopt:
			if !checked {
				live, err := c.Live(ctx)
				if err != nil {
					return nil, fmt.Errorf("get the controller before adopting: %w", err)
				}
				if live.GetUID() != c.Controller.GetUID() || live.GetDeletionTimestamp() != nil {
					return nil, fmt.Errorf("adopt for a controller that is gone: %w", reconcile.ErrStale)
				}
				checked = true
			}
			refs = append(refs[:len(refs):len(refs)], *metav1.NewControllerRef(c.Controller, c.Kind))
		case release:
			refs = Without(refs, c.Controller.GetUID())
		}
		patched, err := c.Patch(ctx, obj.GetName(), Patch(obj, refs))
		switch {
		case apierrors.IsNotFound(err):
		case err != nil:
			failures = append(failures, fmt.Errorf("claim %s: %w", obj.GetName(), err))
		case metav1.IsControlledBy(patched, c.Controller):
			ours = append(ours, patched)
		}
	}
	return ours, errors.Join(failures...)
}

// Without returns refs without the one that names uid.
func Without(refs []metav1.OwnerReference, uid types.UID) []metav1.OwnerReference {
	kept := make([]metav1.OwnerReference, 0, len(refs))
	for _, ref := range refs {
		if ref.UID != uid {
			kept = append(kept, ref)
		}
	}
	return kept
}

// Patch returns a merge patch that sets the owner references of obj to refs. It fails with a
// conflict if obj has changed.
func Patch(obj metav1.Object, refs []metav1.OwnerReference) []byte {
	if refs == nil {
		refs = []metav1.OwnerReference{}
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{
		"uid":             obj.GetUID(),
		"resourceVersion": obj.GetResourceVersion(),
		"ownerReferences": refs,
	}})
	if err != nil {
		panic(err) // plain strings and booleans always encode
	}
	return patch
}
