package devices

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// The claim asks for as many devices as the pod needs at its peak.
func TestExtendedRequests(t *testing.T) {
	const gpu = "example.com/gpu"
	container := func(name string, count int64) corev1.Container {
		return corev1.Container{Name: name, Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{gpu: *resource.NewQuantity(count, resource.DecimalSI)}}}
	}
	sidecar := container("sidecar", 1)
	sidecar.RestartPolicy = new(corev1.ContainerRestartPolicyAlways)
	for _, test := range []struct {
		init    []corev1.Container
		devices int64
		uses    string // container=index of the container that the request is named after
	}{
		{nil, 2, "app=0"},
		{[]corev1.Container{container("init", 1)}, 2, "app=1 init=1"},
		{[]corev1.Container{container("big", 5), container("init", 3)}, 5, "app=2 big=1 big=2 init=1 init=2"},
		{[]corev1.Container{container("init", 3), sidecar}, 3, "app=2 init=1 init=2 sidecar=1"},
		{[]corev1.Container{sidecar, container("init", 3)}, 4, "app=2 init=1 init=2 sidecar=0"},
	} {
		var all extendedRequests
		all.add(&corev1.Pod{Spec: corev1.PodSpec{InitContainers: test.init, Containers: []corev1.Container{container("app", 2), container("none", 0)}}}, gpu, "class")
		var devices int64
		for _, r := range all.requests {
			devices += r.Exactly.Count
		}
		var uses []string
		for _, m := range all.mappings {
			uses = append(uses, fmt.Sprintf("%s=%s", m.ContainerName, strings.Split(m.RequestName, "-")[1]))
		}
		slices.Sort(uses)
		if got := strings.Join(uses, " "); devices != test.devices || got != test.uses {
			t.Errorf("got %d devices and %q, want %d and %q", devices, got, test.devices, test.uses)
		}
	}
}

func TestRequestsAreNumberedPerContainer(t *testing.T) {
	one := resource.MustParse("1")
	pod := &corev1.Pod{Spec: corev1.PodSpec{Containers: []corev1.Container{
		{Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{"example.com/a": one, "example.com/b": one}}},
		{Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{"example.com/b": one}}},
	}}}
	var all extendedRequests
	all.add(pod, "example.com/b", "class")
	if got, want := all.requests[0].Name+" "+all.requests[1].Name, "container-0-request-1 container-1-request-0"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
