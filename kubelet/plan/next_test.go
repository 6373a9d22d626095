package plan

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

var t0 = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// pod makes a pod from the names of its containers; a name that begins with + is a sidecar.
func pod(policy corev1.RestartPolicy, init string, containers string) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p", Namespace: "ns", UID: "u"}, Spec: corev1.PodSpec{RestartPolicy: policy}}
	always := corev1.ContainerRestartPolicyAlways
	for _, name := range strings.Fields(init) {
		c := corev1.Container{Name: strings.TrimPrefix(name, "+"), Image: "i"}
		if strings.HasPrefix(name, "+") {
			c.RestartPolicy = &always
		}
		p.Spec.InitContainers = append(p.Spec.InitContainers, c)
	}
	for _, name := range strings.Fields(containers) {
		p.Spec.Containers = append(p.Spec.Containers, corev1.Container{Name: name, Image: "i"})
	}
	return p
}

// seen builds the observed state. "a:running a:exit0 b:exit1@20s/10s" is three containers in the
// order of their attempts; @ is how long ago one exited, and / its back-off.
func seen(containers string) *Observed {
	o := &Observed{Sandbox: &Sandbox{ID: "s", Ready: true, IPs: []string{"10.0.0.1"}}, Health: map[string]Health{}, HostIPs: []string{"1.2.3.4"}}
	attempts := map[string]int{}
	for _, text := range strings.Fields(containers) {
		name, state, _ := strings.Cut(text, ":")
		state, backoff, _ := strings.Cut(state, "/")
		state, ago, _ := strings.Cut(state, "@")
		c := Container{ID: fmt.Sprintf("%s%d", name, attempts[name]), Name: name, SandboxID: "s", Attempt: attempts[name], Image: "i", Started: t0.Add(-time.Hour)}
		attempts[name]++
		c.Backoff, _ = time.ParseDuration(backoff)
		since, _ := time.ParseDuration(ago)
		switch {
		case state == "running":
			c.State = Running
			o.Health[c.ID] = Health{Started: true, Ready: true}
		case state == "starting":
			c.State = Running
		case state == "created":
			c.State = Created
		default:
			c.State = Exited
			fmt.Sscanf(state, "exit%d", &c.ExitCode)
			c.Finished = t0.Add(-since)
			c.Started = c.Finished.Add(-time.Second)
		}
		o.Containers = append(o.Containers, c)
	}
	return o
}

func (p Plan) String() string {
	var b strings.Builder
	for _, k := range p.Kill {
		fmt.Fprintf(&b, "kill %s; ", k.ID)
	}
	if p.NewSandbox {
		fmt.Fprintf(&b, "sandbox %d; ", p.Attempt)
	}
	for _, id := range p.Remove {
		fmt.Fprintf(&b, "remove %s; ", id)
	}
	for _, s := range p.Start {
		fmt.Fprintf(&b, "start %s%d", s.Spec.Name, s.Attempt)
		if s.Backoff > 0 {
			fmt.Fprintf(&b, "/%s", s.Backoff)
		}
		b.WriteString("; ")
	}
	if p.Ended {
		b.WriteString("ended; ")
	}
	if p.Deadline {
		b.WriteString("deadline; ")
	}
	if !p.Wake.IsZero() {
		fmt.Fprintf(&b, "wake in %s; ", p.Wake.Sub(t0))
	}
	return strings.TrimSuffix(b.String(), "; ")
}

func TestNext(t *testing.T) {
	const always, onFailure, never = corev1.RestartPolicyAlways, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever
	for _, tc := range []struct {
		name   string
		policy corev1.RestartPolicy
		init   string
		specs  string
		seen   string
		want   string
	}{
		{"all containers start together", always, "", "a b", "", "start a0; start b0"},
		{"a running pod needs nothing", always, "", "a b", "a:running b:running", ""},
		{"a container that was made but not started is made anew", always, "", "a", "a:created", "start a0"},

		{"the first restart comes at once", always, "", "a", "a:exit1", "start a1/10s"},
		{"the second waits", always, "", "a", "a:exit1 a:exit1@4s/10s", "wake in 6s"},
		{"and doubles the next delay", always, "", "a", "a:exit1 a:exit1@10s/10s", "start a2/20s"},
		{"up to five minutes", always, "", "a", "a:exit1 a:exit1@300s/300s", "start a2/5m0s"},
		{"success is restarted too", always, "", "a", "a:exit0", "start a1/10s"},
		{"on failure: success ends the pod", onFailure, "", "a b", "a:exit0 b:exit0", "ended"},
		{"on failure: only what failed restarts", onFailure, "", "a b", "a:exit0 b:exit1", "start b1/10s"},
		{"never: any end ends the pod", never, "", "a b", "a:exit0 b:exit1", "ended"},
		{"never: others go on", never, "", "a b", "a:running b:exit1", ""},

		{"init containers run one after the other", always, "x y", "a", "", "start x0"},
		{"the next waits for the one before", always, "x y", "a", "x:running", ""},
		{"and starts after its success", always, "x y", "a", "x:exit0", "start y0"},
		{"then the containers", always, "x y", "a", "x:exit0 y:exit0", "start a0"},
		{"a failed one is repeated", always, "x y", "a", "x:exit1", "start x1/10s"},
		{"unless the policy is never", never, "x y", "a", "x:exit1", "ended"},
		{"what ran later proves what is missing", always, "x y", "a", "y:exit0", "start a0"},
		{"init containers do not run again beside the containers", always, "x", "a", "x:exit0 a:exit1", "start a1/10s"},

		{"a sidecar starts in its turn", always, "+s x", "a", "", "start s0"},
		{"the next waits until it has started", always, "+s x", "a", "s:starting", ""},
		{"and not for its end", always, "+s x", "a", "s:running", "start x0"},
		{"a sidecar that ends is restarted", always, "+s", "a", "s:exit0 a:running", "start s1/10s"},
		{"sidecars end after the others, the last first", never, "+s +r", "a", "s:running r:running a:exit0", "kill r0; kill s0"},
		{"then the pod has ended", never, "+s", "a", "s:exit137 a:exit0", "ended"},

		{"old instances go", always, "", "a", "a:exit1 a:exit1 a:running", "remove a0"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := Next(pod(tc.policy, tc.init, tc.specs), seen(tc.seen), t0).String(); got != tc.want {
				t.Errorf("seen %q\n got %q\nwant %q", tc.seen, got, tc.want)
			}
		})
	}
}

func TestNextSandbox(t *testing.T) {
	for _, tc := range []struct {
		name    string
		policy  corev1.RestartPolicy
		seen    string
		attempt uint32
		want    string
	}{
		{"a pod whose sandbox died gets a new one", corev1.RestartPolicyAlways, "a:exit1", 3, "sandbox 4"},
		{"also if its containers seem to run", corev1.RestartPolicyAlways, "a:running", 0, "kill a0; sandbox 1"},
		{"a pod that never restarts has ended", corev1.RestartPolicyNever, "a:running", 0, "ended"},
		{"work that is done is not repeated", corev1.RestartPolicyOnFailure, "a:exit0", 0, "ended"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := seen(tc.seen)
			o.Sandbox.Ready, o.Sandbox.Attempt = false, tc.attempt
			if got := Next(pod(tc.policy, "", "a"), o, t0).String(); got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}

	t.Run("init containers run again in a new sandbox", func(t *testing.T) {
		o := seen("x:exit0 a:exit1")
		o.Sandbox.ID, o.Sandbox.Attempt = "s2", 1
		if got, want := Next(pod(corev1.RestartPolicyAlways, "x", "a"), o, t0).String(), "start x1"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
	t.Run("a failure to make it is not repeated at once", func(t *testing.T) {
		o := &Observed{Setup: &Failure{Retry: t0.Add(time.Second)}}
		if got, want := Next(pod(corev1.RestartPolicyAlways, "", "a"), o, t0).String(), "wake in 1s"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestNextEndsWhatMustNotGoOn(t *testing.T) {
	p := pod(corev1.RestartPolicyAlways, "", "a b")
	o := seen("a:running b:running")
	o.Health["a0"] = Health{Started: true, Failed: "it failed its liveness probe"}
	p.Spec.Containers[1].Image = "new"
	if got, want := Next(p, o, t0).String(), "kill a0; kill b0; start b1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNextDeadline(t *testing.T) {
	p := pod(corev1.RestartPolicyAlways, "", "a")
	seconds := int64(30)
	p.Spec.ActiveDeadlineSeconds = &seconds
	p.Status.StartTime = &metav1.Time{Time: t0.Add(-10 * time.Second)}
	if got, want := Next(p, seen("a:running"), t0).String(), "wake in 20s"; got != want {
		t.Errorf("before: got %q, want %q", got, want)
	}
	if got, want := Next(p, seen("a:running"), t0.Add(20*time.Second)).String(), "deadline"; got != want {
		t.Errorf("after: got %q, want %q", got, want)
	}
}

func TestNextWaitsAfterFailures(t *testing.T) {
	o := seen("")
	o.Failures = map[string]Failure{"a": {Reason: ReasonPull, At: t0, Retry: t0.Add(10 * time.Second)}}
	// The first moment of interest is when the status changes from the failure to the wait.
	if got, want := Next(pod(corev1.RestartPolicyAlways, "", "a b"), o, t0).String(), "start b0; wake in 2s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLongRunIsForgiven(t *testing.T) {
	o := seen("a:exit1@0s/5m")
	o.Containers[0].Started = t0.Add(-time.Hour)
	if got, want := Next(pod(corev1.RestartPolicyAlways, "", "a"), o, t0).String(), "start a1/10s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEphemeralContainers(t *testing.T) {
	p := pod(corev1.RestartPolicyOnFailure, "i", "a")
	p.Spec.EphemeralContainers = []corev1.EphemeralContainer{{EphemeralContainerCommon: corev1.EphemeralContainerCommon{Name: "e", Image: "i"}}}
	for containers, want := range map[string]string{
		"i:running":                 "start e0",
		"i:exit0 a:running":         "start e0",
		"i:exit0 a:running e:exit1": "",
		"i:exit0 a:exit0":           "ended",
		"i:exit0 a:exit0 e:running": "ended",
	} {
		if got := Next(p, seen(containers), t0).String(); got != want {
			t.Errorf("%s: %q, want %q", containers, got, want)
		}
	}
}
