package scheduler

import (
	"testing"
	"time"

	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
)

func TestQueue(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	q := newQueue()
	take := func(want string) *entry {
		t.Helper()
		e, _ := q.take(now)
		got := "nothing"
		if e != nil {
			got = e.trying.Name
		}
		if got != want {
			t.Fatalf("took %s, want %s", got, want)
		}
		return e
	}

	// Priority first, then age.
	q.set(aPod(t, "first", ""), now)
	q.set(aPod(t, "second", ""), now.Add(time.Second))
	urgent := aPod(t, "urgent", "")
	urgent.Spec.Priority = ptr.To[int32](10)
	q.set(urgent, now.Add(2*time.Second))
	q.remove(take("urgent").pod.UID)
	first := take("first")
	second := take("second")
	take("nothing")

	// A parked pod wakes only for what concerns it, and not before its back-off has passed.
	q.markUnschedulable(first, framework.NodeAdded, now)
	q.wake(framework.PodGone, now)
	take("nothing")
	q.wake(framework.NodeAdded, now)
	take("nothing")
	if _, wait := q.take(now); wait != firstBackoff {
		t.Errorf("the next look is in %v, want %v", wait, firstBackoff)
	}
	now = now.Add(firstBackoff)
	first = take("first")

	// What happens while a pod is being tried counts for it too.
	q.wake(framework.PodGone, now)
	q.markUnschedulable(first, framework.PodGone, now)
	now = now.Add(2 * firstBackoff)
	q.markUnschedulable(take("first"), framework.NodeAdded, now)

	// A failed binding is tried again by time alone; a pod that was removed while it was tried is not.
	q.retry(second, now)
	now = now.Add(firstBackoff)
	second = take("second")
	q.remove("second")
	q.retry(second, now)
	now = now.Add(time.Minute)
	take("nothing")

	// No event was thought of: it is tried again at last.
	now = now.Add(maxUnschedulable)
	q.flush(now)
	take("first")
	if ready, resting, parked := q.counts(); ready != 1 || resting != 0 || parked != 0 {
		t.Errorf("%d ready, %d resting, %d parked; want the one that is being tried", ready, resting, parked)
	}
}
