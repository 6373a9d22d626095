package kubelet

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
)

// Status fields that other components own are kept, and an unchanged status is not written again.
func TestMergeKeepsWhatIsOthers(t *testing.T) {
	condition := func(kind corev1.PodConditionType, status corev1.ConditionStatus) corev1.PodCondition {
		return corev1.PodCondition{Type: kind, Status: status}
	}
	stored := &corev1.PodStatus{NominatedNodeName: "n", Conditions: []corev1.PodCondition{
		condition("example.com/gate", corev1.ConditionTrue), condition(corev1.PodReady, corev1.ConditionFalse), condition(corev1.PodScheduled, corev1.ConditionTrue),
	}}
	want := &corev1.PodStatus{Phase: corev1.PodRunning, Conditions: []corev1.PodCondition{
		condition(corev1.PodReady, corev1.ConditionTrue), condition("example.com/gate", corev1.ConditionFalse), condition(corev1.ContainersReady, corev1.ConditionTrue),
		{Type: corev1.PodScheduled, Status: corev1.ConditionTrue, ObservedGeneration: 2},
	}}
	merged := merge(stored, want)
	got := map[corev1.PodConditionType]corev1.ConditionStatus{}
	for _, c := range merged.Conditions {
		got[c.Type] = c.Status
		if c.Type == corev1.PodScheduled && c.ObservedGeneration != 2 {
			t.Errorf("the binding's condition was not updated: %+v", c)
		}
	}
	if len(merged.Conditions) != 4 || got["example.com/gate"] != corev1.ConditionTrue || got[corev1.PodReady] != corev1.ConditionTrue || got[corev1.PodScheduled] != corev1.ConditionTrue {
		t.Errorf("conditions %v", merged.Conditions)
	}
	if merged.Phase != corev1.PodRunning || merged.NominatedNodeName != "n" {
		t.Errorf("status %+v", merged)
	}
	if again := merge(&merged, want); !equality.Semantic.DeepEqual(again, merged) {
		t.Errorf("a second merge changed %+v to %+v", merged, again)
	}
}
