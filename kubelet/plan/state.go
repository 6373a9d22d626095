// Package plan decides what a node does for one pod.
//
// [Next] compares the pod with what the runtime reports ([Observed]) and answers with the actions that are due;
// [Status] tells the pod's status as Kubernetes defines it. Both are pure: the clock is an argument and nothing
// is remembered between calls, so a kubelet that starts anew decides as the one before. What must survive (how often
// a container was restarted, how long to wait before the next time) is kept by the runtime with each container.
package plan

import (
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Observed is everything that is known about a pod on this node.
type Observed struct {
	Sandbox    *Sandbox           // the newest one; nil: none
	Containers []Container        // of all sandboxes, in any order
	Health     map[string]Health  // by container ID; a running container without an entry has just started
	Failures   map[string]Failure // by container name: the last attempt to start it, until one succeeds
	Setup      *Failure           // the last attempt to make volumes and sandbox, until one succeeds
	HostIPs    []string           // of the node, the primary one first
	Stopping   bool               // the pod is being ended
	Verdict    *Verdict           // the pod has failed, whatever its containers say
}

// Verdict is why a pod failed for a reason that lies outside of its containers.
type Verdict struct {
	Reason, Message string
}

// DeadlineExceeded is the verdict on a pod that ran longer than its spec allows.
var DeadlineExceeded = Verdict{"DeadlineExceeded", "Pod was active on the node longer than the specified deadline"}

// Sandbox is the pod's environment: its network and its first process.
type Sandbox struct {
	ID      string
	Attempt uint32
	Ready   bool
	IPs     []string
	Created time.Time
}

// Container is one instance of a container of the pod; each restart makes a new one.
type Container struct {
	ID, Name, SandboxID string
	Attempt             int // number of instances before this one
	State               State
	Image               string // as the pod's spec named it
	ImageID             string

	Created, Started, Finished time.Time

	ExitCode        int32
	Reason, Message string

	// Backoff is how long to wait after this instance's end before the next one starts.
	Backoff time.Duration
}

// State is a container's state.
type State int

// States of a container. Unknown is one that the runtime lost sight of: it counts as ended with an error.
const (
	Unknown State = iota
	Created
	Running
	Exited
)

// Health is what the probes found out about a running container.
type Health struct {
	Started bool   // the startup probe succeeded, or there is none
	Ready   bool   // the readiness probe succeeds, or there is none
	Failed  string // not empty: why the liveness or startup probe wants it restarted
}

// Failure is an attempt that did not succeed.
type Failure struct {
	Reason, Message string
	At              time.Time
	Delay           time.Duration
	Retry           time.Time // when to try again: At plus Delay
}

// Back-off between attempts: the first retry comes at once or after the initial delay, then the delay doubles.
const (
	initialBackoff = 10 * time.Second
	maxBackoff     = 5 * time.Minute
	// A container that ran this long is thought healthy: its next end starts the sequence anew.
	forgiveAfter = 2 * maxBackoff
)

// Backoff returns the delay that follows delay.
func Backoff(delay time.Duration) time.Duration {
	return min(max(initialBackoff, 2*delay), maxBackoff)
}

// pause is how long to wait after the end of c.
func (c *Container) pause() time.Duration {
	if !c.Started.IsZero() && c.Finished.Sub(c.Started) >= forgiveAfter {
		return 0
	}
	return c.Backoff
}

func (c *Container) ended() bool { return c.State == Exited || c.State == Unknown }

func (c *Container) succeeded() bool { return c.State == Exited && c.ExitCode == 0 }

// latest returns the newest instance of a container in the given sandbox, or in any if sandbox is empty.
func (o *Observed) latest(name, sandbox string) *Container {
	var found *Container
	for i := range o.Containers {
		c := &o.Containers[i]
		if c.Name == name && (sandbox == "" || c.SandboxID == sandbox) && (found == nil || c.Attempt > found.Attempt) {
			found = c
		}
	}
	return found
}

// before returns the newest ended instance older than c.
func (o *Observed) before(c *Container) *Container {
	var found *Container
	for i := range o.Containers {
		old := &o.Containers[i]
		if old.Name == c.Name && old.Attempt < c.Attempt && old.ended() && (found == nil || old.Attempt > found.Attempt) {
			found = old
		}
	}
	return found
}

// IsSidecar tells whether an init container runs beside the containers instead of before them.
func IsSidecar(c *corev1.Container) bool {
	return c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
}

// Ephemeral is an ephemeral container as any other: one that is never restarted.
func Ephemeral(e *corev1.EphemeralContainer) *corev1.Container {
	c := corev1.Container(e.EphemeralContainerCommon)
	c.RestartPolicy = new(corev1.ContainerRestartPolicyNever)
	return &c
}

// restarts tells whether a container that ended as c did is started again.
func restarts(pod *corev1.Pod, spec *corev1.Container, init bool, c *Container) bool {
	policy := pod.Spec.RestartPolicy
	if spec.RestartPolicy != nil {
		policy = corev1.RestartPolicy(*spec.RestartPolicy)
	}
	switch policy {
	case corev1.RestartPolicyNever:
		return false
	case corev1.RestartPolicyOnFailure:
		return !c.succeeded()
	default:
		// An init container that succeeded has done its work, whatever the pod's policy.
		return !init || IsSidecar(spec) || !c.succeeded()
	}
}
