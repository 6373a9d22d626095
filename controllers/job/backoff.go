package job

import (
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/kube/seconds"
)

// The back-off after a failed pod starts at ten seconds and doubles up to ten minutes.
const (
	firstBackoff, maxBackoff = 10 * time.Second, 10 * time.Minute
	maxDoublings             = 6
)

// backoff returns the delay after a number of consecutive failures.
func backoff(failures int) time.Duration {
	if failures <= 0 {
		return 0
	}
	return min(firstBackoff<<min(failures-1, maxDoublings), maxBackoff)
}

// failureRecord holds a Job's pod failures since its last success. It is kept in memory between
// reconciliations, because failed pods may be deleted. A new leader starts from those that exist.
type failureRecord struct {
	lastSuccess time.Time
	failures    []podFailure // oldest first; only as many as affect the back-off
}

type podFailure struct {
	uid types.UID
	at  time.Time
}

// with returns the record updated from the Job's current pods.
func (r failureRecord) with(spec *batchv1.JobSpec, pods []*corev1.Pod) failureRecord {
	r.failures = slices.Clone(r.failures)
	for _, p := range pods {
		switch end := endOf(p); {
		case p.Status.Phase == corev1.PodSucceeded && end.After(r.lastSuccess):
			r.lastSuccess = end
		case !hasFailed(spec, p):
		case !tracked(p) && p.DeletionTimestamp != nil: // recorded earlier, or dismissed as surplus
		case !slices.ContainsFunc(r.failures, func(f podFailure) bool { return f.uid == p.UID }):
			r.failures = append(r.failures, podFailure{p.UID, end})
		}
	}
	r.failures = slices.DeleteFunc(r.failures, func(f podFailure) bool { return !f.at.After(r.lastSuccess) })
	slices.SortFunc(r.failures, func(a, b podFailure) int { return a.at.Compare(b.at) })
	r.failures = slices.Clone(r.failures[max(0, len(r.failures)-maxDoublings-1):])
	return r
}

// remaining returns how much of the back-off is left.
func (r failureRecord) remaining(now time.Time) time.Duration {
	n := len(r.failures)
	if n == 0 {
		return 0
	}
	return max(0, r.failures[n-1].at.Add(backoff(n)).Sub(now))
}

// endOf returns when a pod's last container terminated, or else when the pod was deleted.
func endOf(p *corev1.Pod) (end time.Time) {
	for _, c := range p.Status.ContainerStatuses {
		if t := c.State.Terminated; t != nil && t.FinishedAt.After(end) {
			end = t.FinishedAt.Time
		}
	}
	switch {
	case !end.IsZero():
		return end
	case p.DeletionTimestamp != nil:
		return p.DeletionTimestamp.Add(-seconds.Duration(ptr.Deref(p.DeletionGracePeriodSeconds, 0)))
	}
	return p.CreationTimestamp.Time
}
