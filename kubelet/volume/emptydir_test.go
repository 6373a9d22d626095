package volume

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"sigs.k8s.io/yaml"
)

func podWith(t *testing.T, containers string) *corev1.Pod {
	t.Helper()
	pod := &corev1.Pod{}
	if err := yaml.UnmarshalStrict([]byte(containers), &pod.Spec.Containers); err != nil {
		t.Fatal(err)
	}
	return pod
}

func TestMemorySize(t *testing.T) {
	const limited = "{resources: {limits: {memory: 100}}}"
	node := corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1000")}
	for _, tc := range []struct {
		containers, sizeLimit string
		want                  int64
	}{
		{"[{}]", "0", 1000},
		{"[{}]", "50", 50},
		{"[" + limited + ", " + limited + "]", "500", 200},
		{"[" + limited + ", {}]", "500", 500},
	} {
		if got := memorySize(podWith(t, tc.containers), &corev1.EmptyDirVolumeSource{SizeLimit: new(resource.MustParse(tc.sizeLimit))}, node); got != tc.want {
			t.Errorf("%+v: got %d", tc, got)
		}
	}
}

func TestPageSize(t *testing.T) {
	const one, two = "[{resources: {requests: {hugepages-2Mi: 2Mi}}}]", "[{resources: {requests: {hugepages-2Mi: 2Mi, hugepages-1Gi: 1Gi}}}]"
	for _, tc := range []struct {
		containers string
		medium     corev1.StorageMedium
		want       int64 // 0 for an error
	}{
		{one, "HugePages", 2 << 20},
		{two, "HugePages-1Gi", 1 << 30},
		{two, "HugePages", 0},
		{one, "HugePages-1Gi", 0},
		{one, "HugePages-x", 0},
		{"[{}]", "HugePages", 0},
	} {
		if got, err := pageSize(podWith(t, tc.containers), tc.medium); got != tc.want || (err != nil) != (tc.want == 0) {
			t.Errorf("%+v: got %d, %v", tc, got, err)
		}
	}
}
