package disruption

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func TestStatus(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	count, percent := func(n int) *intstr.IntOrString { return new(intstr.FromInt32(int32(n))) }, func(s string) *intstr.IntOrString { return new(intstr.FromString(s)) }
	pods := func(ready, others int) (list []*corev1.Pod) {
		for i := range ready + others {
			p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("p", i)}}
			if i < ready {
				p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
			}
			list = append(list, p)
		}
		return list
	}
	for _, tc := range []struct {
		name                       string
		spec                       policyv1.PodDisruptionBudgetSpec
		pods                       []*corev1.Pod
		scale                      int
		evicted                    map[string]metav1.Time
		allowed, healthy, expected int32
		again                      time.Duration
	}{
		{"at least two of three", policyv1.PodDisruptionBudgetSpec{MinAvailable: count(2)}, pods(3, 0), 3, nil, 1, 3, 3, 0},
		{"one is not ready", policyv1.PodDisruptionBudgetSpec{MinAvailable: count(2)}, pods(2, 1), 3, nil, 0, 2, 3, 0},
		{"half of five, rounded up", policyv1.PodDisruptionBudgetSpec{MinAvailable: percent("50%")}, pods(5, 0), 5, nil, 2, 5, 5, 0},
		{"one away, but one has yet to come", policyv1.PodDisruptionBudgetSpec{MaxUnavailable: count(1)}, pods(2, 0), 3, nil, 0, 2, 3, 0},
		{"nothing to protect", policyv1.PodDisruptionBudgetSpec{MaxUnavailable: count(1)}, nil, 0, nil, 0, 0, 0, 0},
		{
			"an eviction that is on its way", policyv1.PodDisruptionBudgetSpec{MinAvailable: count(1)}, pods(3, 0), 3,
			map[string]metav1.Time{"p0": metav1.NewTime(now.Add(-time.Minute)), "p1": metav1.NewTime(now.Add(-time.Hour))}, 1, 2, 3, time.Minute,
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := &policyv1.PodDisruptionBudget{ObjectMeta: metav1.ObjectMeta{Generation: 3}, Spec: tc.spec, Status: policyv1.PodDisruptionBudgetStatus{DisruptedPods: tc.evicted}}
			s, again, err := status(observed{budget: b, pods: tc.pods, scale: tc.scale, now: now})
			if err != nil {
				t.Fatal(err)
			}
			if s.DisruptionsAllowed != tc.allowed || s.CurrentHealthy != tc.healthy || s.ExpectedPods != tc.expected || again != tc.again || s.ObservedGeneration != 3 {
				t.Errorf("got %+v, again in %v", s, again)
			}
			if is := s.Conditions[0].Status == metav1.ConditionTrue; is != (tc.allowed > 0) {
				t.Errorf("the condition is %+v", s.Conditions)
			}
		})
	}
}
