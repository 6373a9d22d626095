package phase

import (
	"strings"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestReadyConditionOfAnEarlierRunDoesNotCount(t *testing.T) {
	renewed := metav1.NowMicro()
	ready := corev1.NodeCondition{Type: corev1.NodeReady, Status: corev1.ConditionTrue}
	k := fake.NewSimpleClientset(
		&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}, Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{ready}}},
		&coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Name: "n1", Namespace: corev1.NamespaceNodeLease},
			Spec:       coordinationv1.LeaseSpec{RenewTime: &renewed},
		})
	if err := nodeReady(t.Context(), k, "n1", renewed.Add(-time.Second)); err != nil {
		t.Errorf("with a fresh Lease: %v", err)
	}
	if err := nodeReady(t.Context(), k, "n1", renewed.Add(time.Second)); err == nil || !strings.Contains(err.Error(), "Lease") {
		t.Errorf("with an old Lease: %v", err)
	}
}
