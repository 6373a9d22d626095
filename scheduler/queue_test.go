package scheduler

import (
	"testing"
	"time"

	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
)

func TestQueue(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	const firstBackoff = time.Second
	q := newQueue(firstBackoff, 10*time.Second)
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

	// An unschedulable pod wakes only for its own events, and not before its back-off has passed.
	q.markUnschedulable(first, framework.NodeAdded, now)
	q.wake(framework.PodGone, now)
	take("nothing")
	q.wake(framework.NodeAdded, now)
	take("nothing")
	if _, wait := q.take(now); wait != firstBackoff {
		t.Errorf("the wait is %v, want %v", wait, firstBackoff)
	}
	now = now.Add(firstBackoff)
	first = take("first")

	// An event during the attempt counts too.
	q.wake(framework.PodGone, now)
	q.markUnschedulable(first, framework.PodGone, now)
	now = now.Add(2 * firstBackoff)
	q.markUnschedulable(take("first"), framework.NodeAdded, now)

	// A failed binding is retried after the back-off, unless the pod was removed meanwhile.
	q.retry(second, now)
	now = now.Add(firstBackoff)
	second = take("second")
	q.remove("second")
	q.retry(second, now)
	now = now.Add(time.Minute)
	take("nothing")

	// Without any event, a pod is retried after maxUnschedulable.
	now = now.Add(maxUnschedulable)
	q.flush(now)
	first = take("first")

	// A change of the pod during the attempt outdates the result.
	relabelled := aPod(t, "first", "")
	relabelled.Labels = map[string]string{"app": "web"}
	q.set(relabelled, now)
	q.markUnschedulable(first, framework.NodeAdded, now)
	now = now.Add(10 * time.Second)
	take("first")
	if active, backoff, unschedulable := q.counts(); active != 1 || backoff != 0 || unschedulable != 0 {
		t.Errorf("%d active, %d in back-off, %d unschedulable; want only the one in flight", active, backoff, unschedulable)
	}
}

func TestExpediteSkipsTheBackoff(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for state, steps := range map[string]func(*queue, *entry){
		"unschedulable": func(q *queue, e *entry) { q.markUnschedulable(e, framework.Volumes, now); q.expedite("pod", now) },
		"in back-off":   func(q *queue, e *entry) { q.retry(e, now); q.expedite("pod", now) },
		"in flight":     func(q *queue, e *entry) { q.expedite("pod", now); q.markUnschedulable(e, framework.Volumes, now) },
	} {
		q := newQueue(time.Second, 10*time.Second)
		q.set(aPod(t, "pod", ""), now)
		e, _ := q.take(now)
		steps(q, e)
		if again, _ := q.take(now); again != e {
			t.Fatalf("%s: the pod is not retried at once", state)
		}
		q.retry(e, now)
		if again, wait := q.take(now); again != nil || wait != time.Second || q.backoff.Len() != 1 {
			t.Errorf("%s: after the next failure, the wait is %v with %d pods in back-off", state, wait, q.backoff.Len())
		}
	}
}
