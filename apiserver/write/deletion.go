package write

import (
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// fate is what a request to delete does to an object.
//
//	present --mark--> terminating --last finalizer gone, grace period over--> removed
//	   \_______________________remove_______________________________________/
type fate uint8

const (
	remove fate = iota // nothing holds it
	mark               // it changes: its deletion begins, or its time gets shorter
	wait               // it is already on its way and stays as it is
)

// deletion decides about an object and changes it accordingly.
func deletion(r *registry.Resource, obj registry.Object, o *metav1.DeleteOptions, now time.Time) fate {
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
		case left == nil || *left <= 0: // its time is over
		case asked == nil || *asked >= *left: // time can only get shorter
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
	if until := now.Add(time.Duration(grace) * time.Second); obj.GetDeletionTimestamp() == nil || grace == 0 && obj.GetDeletionTimestamp().After(until) {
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

// shorten moves the end of an object from left to asked seconds after its deletion began, but not into the past.
func shorten(obj registry.Object, left, asked int64, now time.Time) {
	end := obj.GetDeletionTimestamp().Add(time.Duration(asked-left) * time.Second)
	if end.Before(now) {
		end = now
		asked = min(asked, 1) // still a graceful deletion, if it was one
	}
	obj.SetDeletionTimestamp(new(metav1.NewTime(end).Rfc3339Copy()))
	obj.SetDeletionGracePeriodSeconds(&asked)
}

// finalizers returns an object's finalizers with the garbage collector's as a deletion wants them. Without a wish they stay, and where there is none the kind decides.
func finalizers(r *registry.Resource, present []string, o *metav1.DeleteOptions) []string {
	//lint:ignore SA1019 old clients still say it this way
	orphan := o.OrphanDependents
	var wanted string
	switch {
	case orphan != nil:
		if *orphan {
			wanted = metav1.FinalizerOrphanDependents
		}
	case o.PropagationPolicy == nil:
		if !r.LeavesDependents || slices.ContainsFunc(present, collectors) {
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
	kept := slices.DeleteFunc(slices.Clone(present), collectors)
	if wanted != "" {
		kept = append(kept, wanted)
	}
	return kept
}

// collectors reports whether a finalizer is one of the garbage collector's.
func collectors(f string) bool {
	return f == metav1.FinalizerOrphanDependents || f == metav1.FinalizerDeleteDependents
}

// deletionDone reports whether an update took away the last thing that held a deleted object.
func deletionDone(r *registry.Resource, obj, old registry.Object) bool {
	grace := old.GetDeletionGracePeriodSeconds()
	return old.GetDeletionTimestamp() != nil && (grace == nil || *grace == 0) &&
		len(obj.GetFinalizers()) == 0 && (r.Held == nil || !r.Held(obj))
}
