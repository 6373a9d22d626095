package write

import (
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/internal/kube/seconds"
)

// deletionEffect is the effect of a delete request on an object.
//
//	present --mark--> terminating --last finalizer gone, grace period over--> removed
//	   \_______________________remove_______________________________________/
type deletionEffect uint8

const (
	remove deletionEffect = iota // no finalizer or grace period remains: delete it now
	mark                         // update it: start the deletion or shorten the grace period
	wait                         // it is already terminating: leave it unchanged
)

// deletion decides the effect of a delete request, and updates obj's finalizers, generation and
// deletion metadata to match.
func deletion(r *registry.Resource, obj registry.Object, o *metav1.DeleteOptions, now time.Time) deletionEffect {
	grace := int64(0)
	if r.GracePeriod != nil {
		asked := o.GracePeriodSeconds
		if asked != nil && *asked < 0 {
			asked = new(int64(1))
		}
		left := obj.GetDeletionGracePeriodSeconds()
		switch {
		case obj.GetDeletionTimestamp() == nil:
			grace = r.GracePeriod(obj, asked)
		case left == nil || *left <= 0: // no grace period remains
		case asked == nil || *asked >= *left: // a grace period can only be shortened
			return wait
		default:
			shorten(obj, *left, *asked, now)
			grace = *asked
		}
	}
	obj.SetFinalizers(finalizers(r, obj.GetFinalizers(), o))
	if r.Cleanup != "" && obj.GetDeletionTimestamp() == nil && !slices.Contains(obj.GetFinalizers(), r.Cleanup) {
		obj.SetFinalizers(append(slices.Clone(obj.GetFinalizers()), r.Cleanup))
	}

	if obj.GetDeletionTimestamp() == nil && obj.GetGeneration() > 0 {
		obj.SetGeneration(obj.GetGeneration() + 1)
	}
	if until := now.Add(seconds.Duration(grace)); obj.GetDeletionTimestamp() == nil || grace == 0 && obj.GetDeletionTimestamp().After(until) {
		obj.SetDeletionTimestamp(new(metav1.NewTime(until).Rfc3339Copy()))
		obj.SetDeletionGracePeriodSeconds(&grace)
	} else if grace == 0 {
		obj.SetDeletionGracePeriodSeconds(&grace)
	}
	if held := len(obj.GetFinalizers()) > 0 || r.Held != nil && r.Held(obj); grace == 0 && !held {
		return remove
	}
	if r.Terminating != nil {
		r.Terminating(obj)
	}
	return mark
}

// shorten reduces the grace period from left to asked seconds, both counted from the start of the
// deletion. It never moves deletionTimestamp into the past.
func shorten(obj registry.Object, left, asked int64, now time.Time) {
	end := obj.GetDeletionTimestamp().Add(seconds.Duration(asked) - seconds.Duration(left))
	if end.Before(now) {
		end = now
		asked = min(asked, 1) // a graceful deletion stays graceful
	}
	obj.SetDeletionTimestamp(new(metav1.NewTime(end).Rfc3339Copy()))
	obj.SetDeletionGracePeriodSeconds(&asked)
}

// finalizers returns present with the garbage collector's finalizers set according to the
// propagation policy in o. Without a policy, existing ones are kept; if there are none, the
// resource's default applies.
func finalizers(r *registry.Resource, present []string, o *metav1.DeleteOptions) []string {
	//lint:ignore SA1019 old clients still send this field
	orphan := o.OrphanDependents
	var wanted string
	switch {
	case orphan != nil:
		if *orphan {
			wanted = metav1.FinalizerOrphanDependents
		}
	case o.PropagationPolicy == nil:
		if !r.LeavesDependents || slices.ContainsFunc(present, isGCFinalizer) {
			return present
		}
		wanted = metav1.FinalizerOrphanDependents
	case *o.PropagationPolicy == metav1.DeletePropagationOrphan:
		wanted = metav1.FinalizerOrphanDependents
	case *o.PropagationPolicy == metav1.DeletePropagationForeground:
		wanted = metav1.FinalizerDeleteDependents
	}
	if wanted != "" && slices.Contains(present, wanted) {
		return present
	}
	kept := slices.DeleteFunc(slices.Clone(present), isGCFinalizer)
	if wanted != "" {
		kept = append(kept, wanted)
	}
	return kept
}

// isGCFinalizer reports whether a finalizer is one of the garbage collector's.
func isGCFinalizer(f string) bool {
	return f == metav1.FinalizerOrphanDependents || f == metav1.FinalizerDeleteDependents
}

// deletionDone reports whether an update removed the last finalizer of a terminating object that
// has no grace period left.
func deletionDone(r *registry.Resource, obj, old registry.Object) bool {
	grace := old.GetDeletionGracePeriodSeconds()
	return old.GetDeletionTimestamp() != nil && (grace == nil || *grace == 0) &&
		len(obj.GetFinalizers()) == 0 && (r.Held == nil || !r.Held(obj))
}
