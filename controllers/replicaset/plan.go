// Package replicaset maintains the desired number of pods for each ReplicaSet and
// ReplicationController.
//
// plan decides how many pods to create or which to delete; the controller carries it out through
// package podowner.
package replicaset

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/podowner"
)

type observed struct {
	set     *appsv1.ReplicaSet
	pods    []*corev1.Pod  // that the set controls, in whatever phase
	crowd   map[string]int // active pods per node, of all sets with this set's owner
	settled bool           // the cache shows all of our pod writes
	now     time.Time
}

type plan struct {
	create int
	remove []*corev1.Pod
	status appsv1.ReplicaSetStatus
	again  time.Duration // requeue after this long; 0: only on events
}

func decide(o observed) plan {
	var active []*corev1.Pod
	var terminating int32
	for _, p := range o.pods {
		switch {
		case pod.Active(p):
			active = append(active, p)
		case p.DeletionTimestamp != nil && !pod.Terminal(p):
			terminating++
		}
	}
	var result plan
	if o.settled && o.set.DeletionTimestamp == nil {
		excess := len(active) - int(ptr.Deref(o.set.Spec.Replicas, 1))
		switch {
		case excess < 0:
			result.create = min(-excess, podowner.Burst)
		case excess > 0:
			result.remove = firstToGo(active, o.crowd, o.now)[:min(excess, podowner.Burst)]
		}
	}
	result.status, result.again = status(o, active, terminating)
	return result
}

// status counts the pods. again is when the next one passes minReadySeconds.
func status(o observed, active []*corev1.Pod, terminating int32) (s appsv1.ReplicaSetStatus, again time.Duration) {
	s = *o.set.Status.DeepCopy()
	s.ObservedGeneration = o.set.Generation
	s.Replicas = int32(len(active))
	s.TerminatingReplicas = &terminating
	s.FullyLabeledReplicas, s.ReadyReplicas, s.AvailableReplicas = 0, 0, 0
	template := labels.SelectorFromSet(o.set.Spec.Template.Labels)
	minReady := time.Duration(o.set.Spec.MinReadySeconds) * time.Second
	for _, p := range active {
		if template.Matches(labels.Set(p.Labels)) {
			s.FullyLabeledReplicas++
		}
		wait, ready := pod.AvailableIn(p, minReady, o.now)
		if !ready {
			continue
		}
		s.ReadyReplicas++
		if wait == 0 {
			s.AvailableReplicas++
		} else if again == 0 || wait < again {
			again = wait
		}
	}
	return s, again
}

// failed records in the status whether the last attempt to change the number of pods worked.
func failed(s *appsv1.ReplicaSetStatus, reason string, err error, now time.Time) {
	at := slices.IndexFunc(s.Conditions, func(c appsv1.ReplicaSetCondition) bool { return c.Type == appsv1.ReplicaSetReplicaFailure })
	switch {
	case err != nil && at < 0:
		s.Conditions = append(s.Conditions, appsv1.ReplicaSetCondition{
			Type: appsv1.ReplicaSetReplicaFailure, Status: corev1.ConditionTrue,
			Reason: reason, Message: err.Error(), LastTransitionTime: metav1.NewTime(now),
		})
	case err == nil && at >= 0:
		s.Conditions = slices.Delete(s.Conditions, at, at+1)
	}
}

// firstToGo sorts pods for a scale-down in Kubernetes' order: unscheduled, pending, not ready, low
// deletion cost, on a crowded node, ready for a short time, restarted often, young.
func firstToGo(pods []*corev1.Pod, crowd map[string]int, now time.Time) []*corev1.Pod {
	type candidate struct {
		pod *corev1.Pod
		key [8]int64 // smaller goes first; compared from the left
	}
	phase := map[corev1.PodPhase]int64{corev1.PodPending: 0, corev1.PodUnknown: 1, corev1.PodRunning: 2}
	candidates := make([]candidate, len(pods))
	for i, p := range pods {
		var readyFor int64
		if c := pod.Condition(p, corev1.PodReady); c != nil && c.Status == corev1.ConditionTrue {
			readyFor = magnitude(c.LastTransitionTime, now)
		}
		candidates[i] = candidate{pod: p, key: [8]int64{
			truth(p.Spec.NodeName != ""),
			phase[p.Status.Phase],
			truth(pod.Ready(p)),
			deletionCost(p),
			-int64(crowd[p.Spec.NodeName]),
			readyFor,
			-restarts(p),
			magnitude(p.CreationTimestamp, now),
		}}
	}
	slices.SortFunc(candidates, func(a, b candidate) int {
		// The UID breaks ties in a way that is random but stable.
		return cmp.Or(slices.Compare(a.key[:], b.key[:]), cmp.Compare(a.pod.UID, b.pod.UID))
	})
	sorted := make([]*corev1.Pod, len(pods))
	for i := range candidates {
		sorted[i] = candidates[i].pod
	}
	return sorted
}

func truth(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// magnitude is an age on a logarithmic scale. Pods of about the same age rank equally, so that a
// scale-down does not remove just the pods that were created together, perhaps in one zone.
func magnitude(since metav1.Time, now time.Time) int64 {
	if since.IsZero() {
		return 0
	}
	var steps int64
	for seconds := int64(now.Sub(since.Time) / time.Second); seconds > 0; seconds >>= 1 {
		steps++
	}
	return steps
}

func restarts(p *corev1.Pod) (most int64) {
	for _, c := range p.Status.ContainerStatuses {
		most = max(most, int64(c.RestartCount))
	}
	return most
}

func deletionCost(p *corev1.Pod) int64 {
	cost, err := strconv.ParseInt(p.Annotations[corev1.PodDeletionCost], 10, 32)
	if err != nil {
		return 0 // absent; the API server rejects invalid values
	}
	return cost
}
