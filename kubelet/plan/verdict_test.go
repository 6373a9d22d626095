package plan

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

func TestCleanExitAfterFailedProbeIsNoSuccess(t *testing.T) {
	p, o := pod(corev1.RestartPolicyOnFailure, "", "a"), seen("a:exit0")
	o.Containers[0].Unhealthy = true
	if plan, phase := Next(p, o, t0), Status(p, o, t0).Phase; plan.String() != "start a1/10s" || phase != corev1.PodRunning {
		t.Errorf("plan %q, phase %s", plan, phase)
	}
}

func TestLostContainerDoesNotRunTwice(t *testing.T) {
	for policy, want := range map[corev1.RestartPolicy]bool{corev1.RestartPolicyNever: true, corev1.RestartPolicyOnFailure: false} {
		p := pod(policy, "", "a")
		p.Status = Status(p, seen("a:running"), t0)
		if _, lost := Lost(p, seen("a:exit0")); lost {
			t.Errorf("%s: a container that has exited counts as lost", policy)
		}
		if _, lost := Lost(p, &Observed{}); lost != want {
			t.Errorf("%s: lost is %v", policy, lost)
		}
	}
}

func TestRejectedPodHasNoContainerStatuses(t *testing.T) {
	s := Status(pod(corev1.RestartPolicyNever, "", "a"), &Observed{Stopping: true, Verdict: &Verdict{Reason: "OutOfcpu"}}, t0)
	if s.Reason != "OutOfcpu" || s.ContainerStatuses != nil {
		t.Errorf("reason %q, containers %+v", s.Reason, s.ContainerStatuses)
	}
}

func TestQOSClassOfPodLevelResources(t *testing.T) {
	p := pod(corev1.RestartPolicyAlways, "", "a")
	size := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1"), corev1.ResourceMemory: resource.MustParse("1Gi")}
	if p.Spec.Resources = (&corev1.ResourceRequirements{Requests: size, Limits: size}); QOSClass(p) != corev1.PodQOSGuaranteed {
		t.Errorf("got %s", QOSClass(p))
	}
}
