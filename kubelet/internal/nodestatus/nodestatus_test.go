package nodestatus

import (
	"context"
	"log/slog"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/kubelet/internal/podtest"
)

func TestAllocatable(t *testing.T) {
	got := Allocatable(podtest.Resources(t, "cpu: 2, memory: 4Gi, hugepages-2Mi: 1Gi, ephemeral-storage: 1Gi"),
		podtest.Resources(t, "cpu: 500m, memory: 512Mi, pid: 100"), podtest.Resources(t, "memory: 512Mi, ephemeral-storage: 2Gi"))
	if want := podtest.Resources(t, "cpu: 1500m, memory: 2Gi, hugepages-2Mi: 1Gi, ephemeral-storage: 0"); !equality.Semantic.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestDeletedNodeRegistersAgain(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		client := fake.NewSimpleClientset()
		n := New(Config{
			Client: client, Name: "n1", Addresses: ips("10.0.0.1"), Labels: map[string]string{"disk": "ssd"}, Changed: func(_, _ *corev1.Node) {}, Logger: slog.New(slog.DiscardHandler),
			Status: func(_ context.Context, s *corev1.NodeStatus) error {
				SetCondition(s, corev1.NodeReady, true, "", "")
				return nil
			},
		})
		go n.Run(t.Context())
		time.Sleep(time.Second)
		nodes := client.CoreV1().Nodes()
		if err := nodes.Delete(t.Context(), "n1", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(statusInterval)
		if object, err := nodes.Get(t.Context(), "n1", metav1.GetOptions{}); err != nil || object.Labels["disk"] != "ssd" || len(object.Status.Conditions) != 1 {
			t.Errorf("%v, %v", object, err)
		}
	})
}
