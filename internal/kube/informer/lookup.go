package informer

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"
)

// The lookups in this file replace scans of a namespace, which make a controller's work quadratic.
// Each adds its index to the informer once. Results are shared with the cache and have no order.

// ByOwner finds objects by their controller.
type ByOwner[T metav1.Object] struct{ index[T] }

// IndexOwners returns the lookup for the objects of i.
func IndexOwners[T metav1.Object](i cache.SharedIndexInformer) ByOwner[T] {
	return ByOwner[T]{newIndex(i, "owner", func(obj T) []string {
		if ref := metav1.GetControllerOfNoCopy(obj); ref != nil {
			return []string{ownerKey(obj.GetNamespace(), ref.UID)}
		}
		return []string{ownerKey(obj.GetNamespace(), "")}
	})}
}

func ownerKey(namespace string, owner types.UID) string { return namespace + "/" + string(owner) }

// Owned returns the objects in a namespace whose controller has this UID.
func (x ByOwner[T]) Owned(namespace string, owner types.UID) []T {
	return x.find(ownerKey(namespace, owner))
}

// Claimable returns the objects that owner controls, and the orphans in its namespace.
func (x ByOwner[T]) Claimable(owner metav1.Object) []T {
	return x.find(ownerKey(owner.GetNamespace(), owner.GetUID()), ownerKey(owner.GetNamespace(), ""))
}

// ByLabels finds the objects that a selector matches.
type ByLabels[T metav1.Object] struct{ index[T] }

// IndexLabels returns the lookup for the objects of i.
func IndexLabels[T metav1.Object](i cache.SharedIndexInformer) ByLabels[T] {
	return ByLabels[T]{newIndex(i, "labels", func(obj T) []string { return labelKeys(obj.GetNamespace(), obj.GetLabels()) })}
}

// Select returns the objects in a namespace that selector matches.
func (x ByLabels[T]) Select(namespace string, selector labels.Selector) []T {
	return slices.DeleteFunc(x.find(anchorKey(namespace, selector)), func(obj T) bool { return !selector.Matches(labels.Set(obj.GetLabels())) })
}

// BySelector finds the objects, such as Services, whose selector matches some labels.
type BySelector[T metav1.Object] struct {
	index[T]
	selector func(T) labels.Selector
}

// IndexSelectors returns the lookup for the objects of i. All callers for one informer must pass
// the same function.
func IndexSelectors[T metav1.Object](i cache.SharedIndexInformer, selector func(T) labels.Selector) BySelector[T] {
	return BySelector[T]{newIndex(i, "selector", func(obj T) []string {
		if _, matchesAnything := selector(obj).Requirements(); !matchesAnything {
			return nil
		}
		return []string{anchorKey(obj.GetNamespace(), selector(obj))}
	}), selector}
}

// Selecting returns the objects in a namespace whose selector matches set.
func (x BySelector[T]) Selecting(namespace string, set labels.Set) []T {
	return slices.DeleteFunc(x.find(labelKeys(namespace, set)...), func(obj T) bool { return !x.selector(obj).Matches(set) })
}

// labelKeys returns a key for each label, and one for the namespace.
func labelKeys(namespace string, set map[string]string) []string {
	keys := append(make([]string, 0, 1+len(set)), namespace)
	for key, value := range set {
		keys = append(keys, labelKey(namespace, key, value))
	}
	return keys
}

func labelKey(namespace, key, value string) string { return namespace + "/" + key + "=" + value }

// telling lists labels whose values usually tell workloads apart, the best last.
var telling = []string{"app", "app.kubernetes.io/name", "app.kubernetes.io/instance", "kubernetes.io/service-name"}

// anchorKey returns one of the labelKeys that every object has which selector matches. Any of them
// is correct, and a rare one is fastest.
func anchorKey(namespace string, selector labels.Selector) string {
	anchor, best := namespace, -2
	requirements, _ := selector.Requirements()
	for _, r := range requirements {
		switch values := r.ValuesUnsorted(); r.Operator() {
		case selection.Equals, selection.DoubleEquals, selection.In:
			if rank := slices.Index(telling, r.Key()); len(values) == 1 && rank > best {
				anchor, best = labelKey(namespace, r.Key(), values[0]), rank
			}
		}
	}
	return anchor
}
