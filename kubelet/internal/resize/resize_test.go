package resize

import (
	"errors"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/kubelet/internal/admission"
	"github.com/xebec-io/xebec/kubelet/internal/podtest"
	"github.com/xebec-io/xebec/kubelet/plan"
)

var running = []plan.Container{{ID: "1", Name: "c", State: plan.Running}, {ID: "2", Name: "ephemeral", State: plan.Running}}

func TestChanges(t *testing.T) {
	pod := func(own, level string) *corev1.Pod {
		p := podtest.Sized(t, "p", own, "resources: {"+level+"}")
		p.Spec.Containers[0].ResizePolicy = []corev1.ContainerResizePolicy{{ResourceName: "memory", RestartPolicy: corev1.RestartContainer}}
		return p
	}
	for _, tc := range []struct{ own, level, want string }{
		{"requests: {cpu: 1000m, memory: 1Mi}", "limits: {memory: 8Mi}, requests: {cpu: 4}", ""},
		{"requests: {cpu: 2, memory: 1Mi}", "limits: {memory: 8Mi}", "restart false"},
		{"requests: {cpu: 1, memory: 1Mi}", "limits: {memory: 8Mi, cpu: 2}", "restart false"},
		{"requests: {cpu: 1, memory: 2Mi}", "limits: {memory: 8Mi}", "restart true"},
		{"requests: {cpu: 1, memory: 1Mi}", "limits: {memory: 9Mi}", "restart true"},
	} {
		var s State
		s.Allocate(pod("requests: {cpu: 1, memory: 1Mi}", "limits: {memory: 8Mi}"), nil, nil)
		s.Allocate(pod(tc.own, tc.level), nil, running)
		got := ""
		for _, c := range s.Changes(running) {
			got += fmt.Sprint("restart ", c.Restart)
		}
		if got != tc.want {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}

func TestStatusFollowsTheStages(t *testing.T) {
	sized := func(cpu string, generation int64) *corev1.Pod {
		pod := podtest.Sized(t, "p", "requests: {cpu: "+cpu+"}")
		pod.Generation = generation
		return pod
	}
	var s State
	status := corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{Name: "c"}}}
	expect := func(want string) {
		t.Helper()
		status.ObservedGeneration = 2
		s.SetStatus(&status, running, false, time.Now())
		c := status.ContainerStatuses[0]
		got := fmt.Sprintf("generation %d, allocated %s, container %s, pod %s", status.ObservedGeneration, c.AllocatedResources.Cpu(), c.Resources.Requests.Cpu(), status.Resources.Requests.Cpu())
		for _, c := range status.Conditions {
			got += fmt.Sprintf(", %s(%s)", c.Type, c.Reason)
		}
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	s.Allocate(sized("1", 1), nil, running)
	expect("generation 1, allocated 1, container 1, pod 1")
	s.Allocate(sized("1", 2), &admission.Pending{Reason: corev1.PodReasonDeferred}, running)
	expect("generation 2, allocated 1, container 1, pod 1, PodResizePending(Deferred)")
	s.Allocate(sized("2", 2), nil, running)
	expect("generation 2, allocated 2, container 1, pod 1, PodResizeInProgress()")
	s.Resized("1")
	s.Finish(errors.New("no"))
	expect("generation 2, allocated 2, container 2, pod 1, PodResizeInProgress(Error)")
	if !s.Finish(nil) || s.Finish(nil) {
		t.Error("the resize must complete exactly once")
	}
	expect("generation 2, allocated 2, container 2, pod 2")
}
