// Package disruption maintains the status of PodDisruptionBudgets: the current and desired numbers
// of healthy pods, and from these the disruptions allowed. The API server decrements that number
// for each eviction. The package also resets the DisruptionTarget condition of a pod that was not
// deleted after all.
package disruption

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/component-helpers/apps/poddisruptionbudget"

	"github.com/xebec-io/xebec/controllers/pod"
)

// evictionTime is how long an evicted pod may take to show its deletion. Then it counts again.
const evictionTime = 2 * time.Minute

// observed is everything that a budget's status depends on.
type observed struct {
	budget *policyv1.PodDisruptionBudget
	pods   []*corev1.Pod // those that the budget selects
	scale  int           // the sum of their controllers' desired replicas
	now    time.Time
}

// status computes the budget's status. again is when it changes without an event; 0 means never.
func status(o observed) (s policyv1.PodDisruptionBudgetStatus, again time.Duration, err error) {
	expected, desired, err := o.desired()
	if err != nil {
		return s, 0, err
	}
	leaving := map[string]metav1.Time{} // evicted, but not yet seen as terminating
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

// usesScale reports whether a budget is relative to the desired replicas of the pods' controllers.
func usesScale(b *policyv1.PodDisruptionBudget) bool {
	return b.Spec.MaxUnavailable != nil || b.Spec.MinAvailable != nil && b.Spec.MinAvailable.Type == intstr.String
}

// failSafe returns the status of a budget that cannot be computed. It allows no eviction.
func failSafe(b *policyv1.PodDisruptionBudget, cause error) policyv1.PodDisruptionBudgetStatus {
	s := *b.Status.DeepCopy()
	s.DisruptionsAllowed = 0
	meta.SetStatusCondition(&s.Conditions, metav1.Condition{
		Type: policyv1.DisruptionAllowedCondition, Status: metav1.ConditionFalse, ObservedGeneration: s.ObservedGeneration,
		Reason: policyv1.SyncFailedReason, Message: cause.Error(),
	})
	return s
}
