// Package plan computes the actions and the status for one pod on a node.
//
// [Next] compares the pod spec with the runtime's state ([Observed]) and returns the actions to
// take. [Status] computes the pod status as Kubernetes defines it. Both are pure functions: the
// time is an argument and no state is kept between calls, so a restarted kubelet makes the same
// decisions. State that must survive a restart (restart counts and back-off delays) is stored in
// the runtime with each container.
package plan

import (
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Observed is the actual state of a pod on this node.
type Observed struct {
	Sandbox    *Sandbox           // the newest sandbox, or nil
	Containers []Container        // of all sandboxes, in any order
	Health     map[string]Health  // by container ID; no entry means that it has just started
	Failures   map[string]Failure // last failed start by container name; cleared on success
	Setup      *Failure           // last failed volume or sandbox setup; cleared on success
	HostIPs    []string           // the node's IPs, primary first
	Stopping   bool               // the pod is terminating
	Verdict    *Verdict           // if set, the pod has failed regardless of container states

	epoch   int        // see inEpoch
	trigger *Container // the container whose exit ended the previous epoch, until the next begins
}

// Verdict is a pod-level failure: one that is not caused by the pod's containers.
type Verdict struct {
	Reason, Message string
	// Disruption says that the node ended a healthy pod, as in an eviction. The pod then gets the
	// DisruptionTarget condition, which a Job's pod failure policy can match.
	Disruption bool
}

// DeadlineExceeded is the failure of a pod that exceeded its activeDeadlineSeconds.
var DeadlineExceeded = Verdict{Reason: "DeadlineExceeded", Message: "Pod was active on the node longer than the specified deadline"}

// Sandbox is a CRI pod sandbox: the pod's network and its pause process.
type Sandbox struct {
	ID      string
	Attempt uint32
	Ready   bool
	IPs     []string
	Handler string // the runtime handler; empty for the default
	Created time.Time

	UserNamespace bool // it was created with a user namespace
}

// Container is one instance of a container of the pod; each restart makes a new one.
type Container struct {
	ID, Name, SandboxID string
	Attempt             int // number of instances before this one
	State               State
	Image               string // as written in the pod spec
	ImageID             string

	Created, Started, Finished time.Time

	ExitCode        int32
	Reason, Message string
	// Unhealthy says that it was stopped because it failed a probe. An exit code of 0 is then no success.
	Unhealthy bool

	// Backoff is the delay between this instance's exit and the start of the next one.
	Backoff time.Duration
	// Epoch is how often all containers had been restarted together when this instance started.
	Epoch int

	User *corev1.ContainerUser // the identity of the first process, if the runtime reports it
	// RecursiveReadOnly says that the mounts that ask for it are recursively read-only.
	RecursiveReadOnly bool
}

// State is a container's state.
type State int

// Container states. Unknown means that the runtime lost track of the container, which is treated as
// a failed exit.
const (
	Unknown State = iota
	Created
	Running
	Exited
)

// Health holds the probe results of a running container.
type Health struct {
	Started bool   // the startup probe succeeded, or there is none
	Ready   bool   // the readiness probe succeeds, or there is none
	Failed  string // if set, why a liveness or startup probe requires a restart
}

// Failure records a failed attempt to start a container or set up a sandbox.
type Failure struct {
	Reason, Message string
	At              time.Time
	Delay           time.Duration
	Retry           time.Time // when to try again: At plus Delay
	Image           string    // if set, the failure no longer counts once the spec has another image
}

// failure returns the last failed start of a container with its present image.
func (o *Observed) failure(spec *corev1.Container) (Failure, bool) {
	f, ok := o.Failures[spec.Name]
	return f, ok && (f.Image == "" || f.Image == spec.Image)
}

// Retries use exponential back-off. The first retry happens immediately or after initialBackoff,
// and the delay then doubles up to maxBackoff.
const (
	initialBackoff = 10 * time.Second
	maxBackoff     = 5 * time.Minute
	// The back-off is reset when a container exits after running for at least this long.
	backoffReset = 2 * maxBackoff
)

// Backoff returns the next exponential back-off delay after delay.
func Backoff(delay time.Duration) time.Duration {
	return min(max(initialBackoff, 2*delay), maxBackoff)
}

// restartDelay returns how long to wait after c exits. A new image starts without delay.
func (c *Container) restartDelay(spec *corev1.Container) time.Duration {
	if c.outdated(spec) || !c.Started.IsZero() && c.Finished.Sub(c.Started) >= backoffReset {
		return 0
	}
	return c.Backoff
}

func (c *Container) outdated(spec *corev1.Container) bool {
	return c.Image != "" && c.Image != spec.Image
}

func (c *Container) ended() bool { return c.State == Exited || c.State == Unknown }

func (c *Container) succeeded() bool { return c.State == Exited && c.ExitCode == 0 }

// latest returns the newest instance of a container in the given sandbox, or in any if sandbox is
// empty.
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

// before returns the newest terminated instance that is older than c.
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

// IsSidecar reports whether an init container is a sidecar, which runs alongside the regular
// containers.
func IsSidecar(c *corev1.Container) bool {
	return c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways
}

// Ephemeral converts an ephemeral container to a Container with restart policy Never.
func Ephemeral(e *corev1.EphemeralContainer) *corev1.Container {
	c := corev1.Container(e.EphemeralContainerCommon)
	c.RestartPolicy, c.RestartPolicyRules = new(corev1.ContainerRestartPolicyNever), nil
	return &c
}
