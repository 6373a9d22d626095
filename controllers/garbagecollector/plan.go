package garbagecollector

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// ownerState is what is known for certain about an owner.
type ownerState int

const (
	solid   ownerState = iota // it exists, or may exist: its dependents stay
	waiting                   // it is in foreground deletion and waits for its dependents
	gone                      // the server confirmed that it does not exist
)

// verdict is what to do about an object because of its owners.
type verdict struct {
	// drop lists the references to remove from an object that has another owner left.
	drop []types.UID
	// remove is true if the object is to be deleted, with this propagation policy.
	remove bool
	policy metav1.DeletionPropagation
	// unblock clears blockOwnerDeletion first, to break a cycle of objects that wait for each other.
	unblock bool
}

// judge decides whether to collect an object that is not being deleted. dependents are the objects
// that name it as an owner.
func judge(refs []metav1.OwnerReference, finalizers []string, state func(types.UID) ownerState, dependents []*object) verdict {
	var staying int
	var leaving, wait []types.UID
	for _, ref := range refs {
		switch state(ref.UID) {
		case solid:
			staying++
		case waiting:
			wait = append(wait, ref.UID)
		case gone:
			leaving = append(leaving, ref.UID)
		}
	}
	switch {
	case len(refs) == 0 || len(leaving)+len(wait) == 0:
		return verdict{}
	case staying > 0:
		return verdict{drop: append(leaving, wait...)}
	case len(wait) > 0 && len(dependents) > 0:
		// Foreground deletion removes the whole tree before its root.
		cycle := slices.ContainsFunc(dependents, func(d *object) bool { return d.deletion == foreground })
		return verdict{remove: true, policy: metav1.DeletePropagationForeground, unblock: cycle}
	case slices.Contains(finalizers, metav1.FinalizerOrphanDependents):
		return verdict{remove: true, policy: metav1.DeletePropagationOrphan}
	case slices.Contains(finalizers, metav1.FinalizerDeleteDependents):
		return verdict{remove: true, policy: metav1.DeletePropagationForeground}
	}
	return verdict{remove: true, policy: metav1.DeletePropagationBackground}
}

// blocked reports whether an owner in foreground deletion must wait for one of its dependents.
func blocked(owner types.UID, dependents []*object) bool {
	return slices.ContainsFunc(dependents, func(d *object) bool {
		return slices.ContainsFunc(d.owners, func(ref metav1.OwnerReference) bool {
			return ref.UID == owner && ref.BlockOwnerDeletion != nil && *ref.BlockOwnerDeletion
		})
	})
}
