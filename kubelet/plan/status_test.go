package plan

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// describe writes a status as "PHASE ready | container: state xRESTARTS | ...".
func describe(s *corev1.PodStatus) string {
	parts := []string{string(s.Phase)}
	for _, c := range s.Conditions {
		if c.Status == corev1.ConditionTrue && (c.Type == corev1.PodReady || c.Type == corev1.PodInitialized) {
			parts[0] += " " + string(c.Type)
		}
	}
	for _, c := range append(s.InitContainerStatuses, s.ContainerStatuses...) {
		text := c.Name + ": "
		switch {
		case c.State.Waiting != nil:
			text += c.State.Waiting.Reason
		case c.State.Running != nil:
			text += "running"
		case c.State.Terminated != nil:
			text += fmt.Sprintf("%s(%d)", c.State.Terminated.Reason, c.State.Terminated.ExitCode)
		}
		if c.LastTerminationState.Terminated != nil {
			text += fmt.Sprintf(" after exit %d", c.LastTerminationState.Terminated.ExitCode)
		}
		if c.RestartCount > 0 {
			text += fmt.Sprintf(" x%d", c.RestartCount)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, " | ")
}

func TestStatus(t *testing.T) {
	const always, onFailure, never = corev1.RestartPolicyAlways, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever
	for _, tc := range []struct {
		name   string
		policy corev1.RestartPolicy
		init   string
		specs  string
		seen   string
		want   string
	}{
		{"new", always, "", "a", "", "Pending Initialized | a: ContainerCreating"},
		{"running", always, "", "a b", "a:running b:running", "Running Initialized Ready | a: running | b: running"},
		{"one is not ready", always, "", "a b", "a:running b:starting", "Running Initialized | a: running | b: running"},
		{"a restart is under way", always, "", "a", "a:exit1 a:exit1 a:created", "Running Initialized | a: ContainerCreating after exit 1 x1"},
		{"initializing", always, "x", "a", "x:running", "Pending | x: running | a: PodInitializing"},
		{"initialized", always, "x", "a", "x:exit0", "Pending Initialized | x: Completed(0) | a: ContainerCreating"},
		{"init failed for good", never, "x", "a", "x:exit3", "Failed | x: Error(3) | a: PodInitializing"},
		{"init is repeated", always, "x", "a", "x:exit3 x:exit3@1s/10s", "Pending | x: CrashLoopBackOff after exit 3 x1 | a: PodInitializing"},
		{"with a sidecar", always, "+s", "a", "s:running a:running", "Running Initialized Ready | s: running | a: running"},
		{"a sidecar that is still there", never, "+s", "a", "s:running a:exit0", "Running Initialized | s: running | a: Completed(0)"},

		{"restarts at once", always, "", "a", "a:exit1", "Running Initialized | a: Error(1)"},
		{"waits to restart", always, "", "a", "a:exit1 a:exit2@1s/10s", "Running Initialized | a: CrashLoopBackOff after exit 2 x1"},
		{"runs again", always, "", "a", "a:exit1 a:running", "Running Initialized Ready | a: running after exit 1 x1"},
		{"succeeded", onFailure, "", "a", "a:exit0", "Succeeded Initialized | a: Completed(0)"},
		{"one of two is done", never, "", "a b", "a:exit0 b:running", "Running Initialized | a: Completed(0) | b: running"},
		{"failed", never, "", "a b", "a:exit0 b:exit1", "Failed Initialized | a: Completed(0) | b: Error(1)"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := Status(pod(tc.policy, tc.init, tc.specs), seen(tc.seen), t0)
			if got := describe(&s); got != tc.want {
				t.Errorf("seen %q\n got %s\nwant %s", tc.seen, got, tc.want)
			}
		})
	}
}

func TestStatusOfPullFailure(t *testing.T) {
	o := seen("")
	o.Failures = map[string]Failure{"a": {Reason: ReasonPull, Message: "no route", At: t0}}
	p := pod(corev1.RestartPolicyAlways, "", "a")
	for after, want := range map[time.Duration]string{0: "ErrImagePull", 3 * time.Second: "ImagePullBackOff"} {
		s := Status(p, o, t0.Add(after))
		if w := s.ContainerStatuses[0].State.Waiting; w.Reason != want || !strings.Contains(w.Message, "no route") {
			t.Errorf("after %s: %+v, want %s with the reason", after, w, want)
		}
	}
}

func TestStatusKeepsTimesOfTransition(t *testing.T) {
	p := pod(corev1.RestartPolicyAlways, "", "a")
	p.Status = Status(p, seen("a:starting"), t0)
	p.Status = Status(p, seen("a:running"), t0.Add(time.Minute))
	p.Status = Status(p, seen("a:running"), t0.Add(time.Hour))
	for _, c := range p.Status.Conditions {
		want := t0
		if c.Type == corev1.PodReady || c.Type == corev1.ContainersReady {
			want = t0.Add(time.Minute)
		}
		if !c.LastTransitionTime.Time.Equal(want) {
			t.Errorf("%s changed at %s, want %s", c.Type, c.LastTransitionTime, want)
		}
	}
	if !p.Status.StartTime.Time.Equal(t0) {
		t.Errorf("start time moved to %s", p.Status.StartTime)
	}
}

func TestVerdict(t *testing.T) {
	o := seen("a:exit137")
	o.Verdict = &DeadlineExceeded
	s := Status(pod(corev1.RestartPolicyAlways, "", "a"), o, t0)
	if s.Phase != corev1.PodFailed || s.Reason != "DeadlineExceeded" {
		t.Errorf("phase %s, reason %s", s.Phase, s.Reason)
	}
}

func TestQOSClass(t *testing.T) {
	list := func(cpu, memory string) corev1.ResourceList {
		l := corev1.ResourceList{}
		if cpu != "" {
			l[corev1.ResourceCPU] = resource.MustParse(cpu)
		}
		if memory != "" {
			l[corev1.ResourceMemory] = resource.MustParse(memory)
		}
		return l
	}
	for _, tc := range []struct {
		requests, limits corev1.ResourceList
		want             corev1.PodQOSClass
	}{
		{nil, nil, corev1.PodQOSBestEffort},
		{list("1", ""), nil, corev1.PodQOSBurstable},
		{nil, list("1", "1Gi"), corev1.PodQOSGuaranteed},
		{list("1", "1Gi"), list("1", "1Gi"), corev1.PodQOSGuaranteed},
		{list("1", "1Gi"), list("2", "1Gi"), corev1.PodQOSBurstable},
		{nil, list("1", ""), corev1.PodQOSBurstable},
	} {
		p := pod(corev1.RestartPolicyAlways, "", "a")
		p.Spec.Containers[0].Resources = corev1.ResourceRequirements{Requests: tc.requests, Limits: tc.limits}
		if got := QOSClass(p); got != tc.want {
			t.Errorf("requests %v, limits %v: %s, want %s", tc.requests, tc.limits, got, tc.want)
		}
	}
}

func TestRunningInitContainerIsNotReady(t *testing.T) {
	status := Status(pod(corev1.RestartPolicyAlways, "+s i j", "a"), seen("s:running i:running"), t0)
	if got := names(status.InitContainerStatuses); got != "[i j]" {
		t.Errorf("not ready are %s", got)
	}
}

func TestTerminationMessagesShareALimit(t *testing.T) {
	o := seen("x:exit0 a:exit0 b:exit0 c:exit0 d:exit0 e:exit1 e:running")
	for i := range o.Containers {
		o.Containers[i].Message = strings.Repeat("m", 4096)
	}
	o.Containers[1].Message = "short"
	o.Containers[2].Message = strings.Repeat("€", 1000)
	s := Status(pod(corev1.RestartPolicyOnFailure, "x", "a b c d e"), o, t0)
	got := fmt.Sprint(
		len(s.InitContainerStatuses[0].State.Terminated.Message), len(s.ContainerStatuses[0].State.Terminated.Message),
		len(s.ContainerStatuses[1].State.Terminated.Message), len(s.ContainerStatuses[4].LastTerminationState.Terminated.Message))
	if want := "2048 5 2046 2048"; got != want {
		t.Errorf("the messages have %s bytes, want %s", got, want)
	}
}
