package plan

import (
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

func rule(action corev1.ContainerRestartRuleAction, operator corev1.ContainerRestartRuleOnExitCodesOperator, codes ...int32) corev1.ContainerRestartRule {
	return corev1.ContainerRestartRule{Action: action, ExitCodes: &corev1.ContainerRestartRuleOnExitCodes{Operator: operator, Values: codes}}
}

func TestRestartRules(t *testing.T) {
	p := pod(corev1.RestartPolicyNever, "", "a")
	p.Spec.Containers[0].RestartPolicyRules = []corev1.ContainerRestartRule{rule("Restart", "In", 42), rule("Restart", "NotIn", 0, 1, 42)}
	for containers, want := range map[string]string{"a:exit42": "start a1/10s", "a:exit7": "start a1/10s", "a:exit1": "ended", "a:exit0": "ended"} {
		if got := Next(p, seen(containers), t0).String(); got != want {
			t.Errorf("%s: %q, want %q", containers, got, want)
		}
	}
}

func TestRestartAllContainers(t *testing.T) {
	p := pod(corev1.RestartPolicyNever, "i +s", "a b")
	p.Spec.Containers[0].RestartPolicyRules = []corev1.ContainerRestartRule{rule("RestartAllContainers", "In", 42)}
	const first = "i:exit0 s:exit137 a:exit42 b:exit137 " // what the first epoch leaves
	for _, step := range []struct {
		containers, want string
		phase            corev1.PodPhase
		restarting       bool
	}{
		{"i:exit0 s:running a:running b:running", "", corev1.PodRunning, false},
		{"i:exit0 s:running a:exit42 b:running", "kill s0; kill b0", corev1.PodRunning, true},
		{"i:exit0 s:exit137 a:exit42@4s/10s b:exit137", "wake in 6s", corev1.PodRunning, true},
		{first, "start i1/10s", corev1.PodRunning, true},
		{first + "i:running", "", corev1.PodRunning, false},
		{first + "i:exit1", "ended", corev1.PodFailed, false},
		{first + "i:exit0", "start s1/10s", corev1.PodRunning, false},
		{first + "i:exit0 s:running", "start a1/10s; start b1/10s", corev1.PodRunning, false},
		{first + "i:exit0 s:exit0 a:exit0 b:exit0", "ended", corev1.PodSucceeded, false},
	} {
		o := seen(step.containers)
		for i := range o.Containers {
			o.Containers[i].Epoch = o.Containers[i].Attempt
		}
		status := Status(p, o, t0)
		restarting := slices.ContainsFunc(status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.AllContainersRestarting && c.Status == corev1.ConditionTrue
		})
		if got := Next(p, o, t0).String(); got != step.want || status.Phase != step.phase || restarting != step.restarting {
			t.Errorf("%s: %q, %s, restarting %t; want %+v", step.containers, got, status.Phase, restarting, step)
		}
	}
}

func TestNewImageEndsBackoff(t *testing.T) {
	p := pod(corev1.RestartPolicyAlways, "", "a b")
	p.Spec.Containers[0].Image, p.Spec.Containers[1].Image = "new", "new"
	o := seen("a:exit1@1s/80s")
	o.Failures = map[string]Failure{"b": {Reason: ReasonPull, Image: "typo", Retry: t0.Add(time.Minute)}}
	if got, want := Next(p, o, t0).String(), "start a1/10s; start b0"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProbeGracePeriod(t *testing.T) {
	p := pod(corev1.RestartPolicyAlways, "", "a")
	p.Spec.Containers[0].StartupProbe = &corev1.Probe{TerminationGracePeriodSeconds: new(int64(1))}
	p.Spec.Containers[0].LivenessProbe = &corev1.Probe{TerminationGracePeriodSeconds: new(int64(2))}
	for started, want := range map[bool]int64{false: 1, true: 2} {
		o := seen("a:running")
		o.Health["a0"] = Health{Started: started, Failed: "failed"}
		if kills := Next(p, o, t0).Kill; len(kills) != 1 || kills[0].GraceSeconds == nil || *kills[0].GraceSeconds != want {
			t.Errorf("started %t: %+v, want %d seconds", started, kills, want)
		}
	}
}

func TestUnknownContainerIsStoppedBeforeItsRestart(t *testing.T) {
	o := seen("a:exit0")
	o.Containers[0].State = Unknown
	if got, want := Next(pod(corev1.RestartPolicyAlways, "", "a"), o, t0).String(), "kill a0; start a1/10s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A Job with podReplacementPolicy Failed waits for a terminal phase.
func TestPodDeletedBeforeItStartedFails(t *testing.T) {
	o := seen("")
	o.Stopping = true
	status := Status(pod(corev1.RestartPolicyNever, "", "a"), o, t0)
	if status.Phase != corev1.PodFailed || status.ContainerStatuses[0].State.Terminated == nil {
		t.Errorf("status %+v", status)
	}
}

func TestInitContainerInNewSandboxKeepsAValidStatus(t *testing.T) {
	for policy, terminated := range map[corev1.RestartPolicy]bool{corev1.RestartPolicyOnFailure: true, corev1.RestartPolicyAlways: false} {
		p := pod(policy, "i", "a")
		p.Status = Status(p, seen("i:exit0 a:running"), t0)
		if s := Status(p, seen("i:exit0 a:exit1 i:running"), t0).InitContainerStatuses[0]; (s.State.Terminated != nil) != terminated {
			t.Errorf("%s: %v", policy, s.State)
		}
	}
}
