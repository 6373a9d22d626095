package diagnose

import (
	"cmp"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

const (
	// aftermath is how soon a problem must begin after a change that is not proven to cause it.
	aftermath = 15 * time.Minute
	// recentChange stands in for that if it is not known when the problem began.
	recentChange = time.Hour
	// crashCycle is the kubelet's longest back-off, with a short run.
	crashCycle = 6 * time.Minute
	// clockSlack covers timestamps that are cut to seconds.
	clockSlack = time.Second
)

// affectedPods returns the affected pods that are not ready, and the other pods of the affected workloads.
func (q *inquiry) affectedPods(c *cause) (failing, others []*corev1.Pod) {
	l := q.cached(resourceOf[*corev1.Pod](), cmp.Or(c.Object.Namespace, q.scope))
	for _, id := range slices.SortedFunc(maps.Keys(c.affected), podsLast) {
		if id.Kind == "Pod" && len(failing) < maxAffected {
			if pod, found := get[*corev1.Pod](q, id.Namespace, id.Name); found == present && !isReady(pod) {
				failing = append(failing, pod)
			}
		}
	}
	for _, o := range cmp.Or(l, &listing{}).items {
		if !c.affected[identify(o)] && q.workloadOf(o) == c.Object {
			others = append(others, o.(*corev1.Pod))
		}
	}
	return failing, others
}

// beganAfter reports whether the times fit: the problem began soon after the change, and no pod that
// started with the change works.
func (q *inquiry) beganAfter(c *cause, change historyapi.Change) bool {
	failing, others := q.affectedPods(c)
	earliest, latest := c.since, c.since // bounds of the problem's beginning
	for _, pod := range failing {
		if from, to := failingSince(pod); earliest.IsZero() || from.Before(earliest) {
			earliest, latest = from, to
		}
	}
	if earliest.IsZero() {
		return q.now.Sub(change.Time) < recentChange
	}
	working := filter(others, func(p *corev1.Pod) bool { return isReady(p) && restartsOf(p) == 0 })
	// For lack of room, some pods of a template may run while others cannot.
	room := c.Code == "QuotaExceeded" || len(failing) > 0 && failing[0].Spec.NodeName == ""
	if !room && slices.ContainsFunc(working, func(p *corev1.Pod) bool { return q.startedWith(p, change) }) {
		return false
	}
	firstSince := !room && len(working) > 0 // A ConfigMap may have waited for the next rollout.
	return !change.Time.After(latest.Add(clockSlack)) && (firstSince || earliest.Sub(change.Time) < aftermath)
}

// startedWith reports whether a pod has run with a change from its start. The order of revisions is
// exact, but the history may no longer list the pod.
func (q *inquiry) startedWith(pod *corev1.Pod, change historyapi.Change) bool {
	var made object = pod
	if set := q.controllerOf(pod); change.Object.Kind == "Deployment" && set != nil {
		made = set // An old ReplicaSet still replaces its pods.
	}
	for _, c := range q.history.lists[historyapi.Query{Namespace: pod.Namespace}] {
		if c.Verb == historyapi.Created && changed(c) == identify(made) {
			return c.Revision > change.Revision
		}
	}
	return made.GetCreationTimestamp().After(change.Time)
}

// failingSince returns bounds for the time since which a pod has not worked. One that crashes is
// ready for a moment after each restart.
func failingSince(pod *corev1.Pod) (earliest, latest time.Time) {
	latest = pod.CreationTimestamp.Time
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady && c.LastTransitionTime.After(latest) {
			latest = c.LastTransitionTime.Time
		}
	}
	earliest = latest.Add(-time.Duration(restartsOf(pod)) * crashCycle)
	for i := range min(restartsOf(pod)-1, 1000) { // the kubelet's back-offs so far
		latest = latest.Add(-min(10*time.Second<<min(i, 5), 5*time.Minute))
	}
	notBeforeCreation := func(t time.Time) time.Time { return t.Add(max(0, pod.CreationTimestamp.Sub(t))) }
	return notBeforeCreation(earliest), notBeforeCreation(latest)
}

func restartsOf(pod *corev1.Pod) (n int32) {
	for _, s := range containerStatuses(pod) {
		n += s.RestartCount
	}
	return n
}
