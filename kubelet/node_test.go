package kubelet

import (
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// An administrator gives a node an extended resource by writing it into the node's capacity.
func TestExtendedResourcesStay(t *testing.T) {
	absent, err := dialRuntime(filepath.Join(t.TempDir(), "absent"))
	if err != nil {
		t.Fatal(err)
	}
	defer absent.Close()
	k := testKubelet(t)
	k.MaxPods, k.runtime = 7, absent
	status := &corev1.NodeStatus{Capacity: corev1.ResourceList{"example.com/dongle": resource.MustParse("4"), "pods": resource.MustParse("1")}}
	err = k.node.status(t.Context(), status)
	if dongles := status.Allocatable["example.com/dongle"]; err != nil || dongles.Value() != 4 || status.Allocatable.Pods().Value() != 7 {
		t.Errorf("allocatable are %v, error %v", status.Allocatable, err)
	}
}
