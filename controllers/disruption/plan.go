// Package disruption maintains the status of PodDisruptionBudgets: the current and desired numbers
// of healthy pods, and from these the disruptions allowed. The API server decrements that number
// for each eviction.
package disruption

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/component-helpers/apps/poddisruptionbudget"

	"github.com/xebec-io/xebec/controllers/pod"
)

// evictionTime is how long an evicted pod may take until its deletion shows. After that it counts again.
const evictionTime = 2 * time.Minute

// observed is everything that decides about a budget.
type observed struct {
	budget *policyv1.PodDisruptionBudget
	pods   []*corev1.Pod // those that the budget selects
	scale  int           // how many replicas their owners want, together
	now    time.Time
}

// status is what the budget's status should be. again is when to look anew though nothing changes; 0: never.
func status(o observed) (s policyv1.PodDisruptionBudgetStatus, again time.Duration, err error) {
	expected, desired, err := o.desired()
	if err != nil {
		return s, 0, err
	}
	leaving := map[string]metav1.Time{} // evicted, and not seen as such in the pod
	healthy := 0
	for _, p := range o.pods {
		if p.DeletionTimestamp != nil {
			continue
		}
		if since, ok := o.budget.Status.DisruptedPods[p.Name]; ok {
			if left := since.Add(evictionTime).Sub(o.now); left > 0 {
				leaving[p.Name] = since
				if again == 0 || left < again {
					again = left
				}
				continue
			}
		}
		if pod.Ready(p) {
			healthy++
		}
	}
	s = *o.budget.Status.DeepCopy()
	s.CurrentHealthy, s.DesiredHealthy, s.ExpectedPods = int32(healthy), int32(desired), int32(expected)
	s.DisruptionsAllowed = int32(max(0, healthy-desired))
	if expected <= 0 { // a budget that finds no pods must not allow the eviction of the first one
		s.DisruptionsAllowed = 0
	}
	s.DisruptedPods = leaving
	if len(leaving) == 0 {
		s.DisruptedPods = nil
	}
	s.ObservedGeneration = o.budget.Generation
	with := &policyv1.PodDisruptionBudget{Status: s}
	poddisruptionbudget.UpdateDisruptionAllowedCondition(with)
	return with.Status, again, nil
}

// desired returns how many pods there should be, and how many of them healthy.
func (o observed) desired() (expected, healthy int, err error) {
	switch least, most := o.budget.Spec.MinAvailable, o.budget.Spec.MaxUnavailable; {
	case most != nil:
		gone, err := intstr.GetScaledValueFromIntOrPercent(most, o.scale, true)
		return o.scale, max(0, o.scale-gone), err
	case least == nil:
		return len(o.pods), 0, nil
	case least.Type == intstr.Int:
		return len(o.pods), least.IntValue(), nil
	default:
		healthy, err := intstr.GetScaledValueFromIntOrPercent(least, o.scale, true)
		return o.scale, healthy, err
	}
}

// scaleOf adds up what the owners of pods want. Pods without an owner, or with one that has no number, count for nothing.
func scaleOf(pods []*corev1.Pod, wanted func(namespace string, owner *metav1.OwnerReference) (types.UID, int, bool)) int {
	sum, seen := 0, map[types.UID]bool{}
	for _, p := range pods {
		owner := metav1.GetControllerOfNoCopy(p)
		if owner == nil {
			continue
		}
		uid, n, ok := wanted(p.Namespace, owner)
		if ok && !seen[uid] {
			seen[uid] = true
			sum += n
		}
	}
	return sum
}
