package plan

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Plan lists the actions needed to sync a pod. Containers are stopped before any is started.
type Plan struct {
	Kill       []Kill   // containers to stop
	NewSandbox bool     // stop what remains of the old sandbox, then create a new one
	Attempt    uint32   // attempt number of the new sandbox
	Remove     []string // exited containers whose status and logs are no longer needed
	Start      []Start  // containers to start, in this order

	// Ended means that all containers have terminated and will not restart, so the sandbox can be
	// stopped.
	Ended bool
	// Deadline means that the pod exceeded activeDeadlineSeconds. It must be stopped and has
	// failed.
	Deadline bool
	// Wake is when the plan must be recomputed even if no event occurs. Zero means never.
	Wake time.Time
}

// Kill is a container to stop.
type Kill struct {
	ID, Name, Message string
	// GraceSeconds, if set, replaces the pod's termination grace period.
	GraceSeconds *int64
}

// Start is a container to start.
type Start struct {
	Spec    *corev1.Container
	Attempt int
	Backoff time.Duration // restart back-off to store with the new container
	Replace string        // ID of a created but never started container to remove first
	Target  string        // ID of the container whose PID namespace to join, if any
	Epoch   int           // epoch to store with the new container
}

// Next returns the actions needed to sync the pod at the given time.
func Next(pod *corev1.Pod, o *Observed, now time.Time) Plan {
	o = o.inEpoch(pod)
	n := &next{pod: pod, o: o, now: now}
	if deadline, ok := ActiveDeadline(pod); ok {
		if !now.Before(deadline) {
			n.plan.Deadline = true
			return n.plan
		}
		n.wakeAt(deadline)
	}

	if o.Sandbox == nil || !o.Sandbox.Ready {
		if n.everythingEnded() {
			n.plan.Ended = true
			return n.plan
		}
		n.newSandbox()
		return n.plan
	}

	n.removeOld()
	if o.trigger != nil && !n.endEpoch() {
		return n.plan
	}
	initialized := n.initContainers()
	if n.failed {
		n.endSidecars()
		return n.plan
	}
	if !n.finished() {
		n.ephemeralContainers()
	}
	if initialized {
		n.containers()
	}
	return n.plan
}

type next struct {
	pod    *corev1.Pod
	o      *Observed
	now    time.Time
	plan   Plan
	failed bool // an init container failed and will not be restarted
}

func (n *next) wakeAt(t time.Time) {
	if n.plan.Wake.IsZero() || t.Before(n.plan.Wake) {
		n.plan.Wake = t
	}
}

func (n *next) kill(c *Container, message string, graceSeconds *int64) {
	n.plan.Kill = append(n.plan.Kill, Kill{ID: c.ID, Name: c.Name, Message: message, GraceSeconds: graceSeconds})
}

// endEpoch kills all containers but the ephemeral ones at once, as upstream does for the
// RestartAllContainers action. It reports whether the pod can start over.
func (n *next) endEpoch() bool {
	trigger := n.o.trigger
	var due time.Time
	for _, spec := range slices.Concat(n.pod.Spec.InitContainers, n.pod.Spec.Containers) {
		if c := n.o.latest(spec.Name, ""); c != nil && c.State == Running {
			n.kill(c, "will be restarted because container "+trigger.Name+" exited", new(int64))
		} else if c == trigger {
			due = c.Finished.Add(c.restartDelay(&spec))
		}
	}
	if n.now.Before(due) {
		n.wakeAt(due)
		return false
	}
	return len(n.plan.Kill) == 0
}

// everythingEnded reports, for a pod without a ready sandbox, whether no container needs a new one.
func (n *next) everythingEnded() bool {
	for i := range n.pod.Spec.InitContainers {
		spec := &n.pod.Spec.InitContainers[i]
		c := n.o.current(spec.Name, "")
		if c != nil && c.ended() && !c.succeeded() && !IsSidecar(spec) && !restarts(n.pod, spec, true, c) {
			return true
		}
	}
	for i := range n.pod.Spec.Containers {
		spec := &n.pod.Spec.Containers[i]
		c := n.o.current(spec.Name, "")
		// A container that still appears to be running has lost its sandbox and network, so it is
		// treated as terminated.
		if c == nil || c.State == Created || restarts(n.pod, spec, false, c) {
			return false
		}
	}
	return true
}

func (n *next) newSandbox() {
	if f := n.o.Setup; f != nil && n.now.Before(f.Retry) {
		n.wakeAt(f.Retry)
		return
	}
	for i := range n.o.Containers {
		if c := &n.o.Containers[i]; c.State == Running {
			n.kill(c, "lost its sandbox", nil)
		}
	}
	n.plan.NewSandbox = true
	if n.o.Sandbox != nil {
		n.plan.Attempt = n.o.Sandbox.Attempt + 1
	}
}

// removeOld plans the removal of all but the two newest instances of each container. The previous
// instance is kept for lastState and kubectl logs --previous.
func (n *next) removeOld() {
	for i := range n.o.Containers {
		c := &n.o.Containers[i]
		newer := 0
		for j := range n.o.Containers {
			if n.o.Containers[j].Name == c.Name && n.o.Containers[j].Attempt > c.Attempt {
				newer++
			}
		}
		if newer >= 2 && c.ended() {
			n.plan.Remove = append(n.plan.Remove, c.ID)
		}
	}
}

// initContainers starts the init containers in order, each after the previous one has completed,
// and keeps sidecars running. It reports whether the regular containers may run.
func (n *next) initContainers() bool {
	specs := n.pod.Spec.InitContainers
	// If a later container exists, all earlier init containers have completed, even if they have
	// since been removed.
	done := -1
	for i := range specs {
		if n.o.current(specs[i].Name, n.o.Sandbox.ID) != nil {
			done = i - 1
		}
	}
	for i := range n.pod.Spec.Containers {
		if n.o.current(n.pod.Spec.Containers[i].Name, n.o.Sandbox.ID) != nil {
			done = len(specs) - 1
		}
	}

	for i := range specs {
		spec := &specs[i]
		c := n.o.current(spec.Name, n.o.Sandbox.ID)
		if IsSidecar(spec) {
			if n.finished() {
				continue // endSidecars stops it.
			}
			n.maintain(spec, true, c)
			if i > done && (c == nil || c.State != Running || !n.o.Health[c.ID].Started) {
				return false
			}
			continue
		}
		if i <= done || c != nil && c.succeeded() {
			continue
		}
		if c != nil && c.ended() && !restarts(n.pod, spec, true, c) {
			n.failed = true
			return false
		}
		n.maintain(spec, true, c)
		return false
	}
	return true
}

// finished reports whether all regular containers have terminated and will not be restarted.
func (n *next) finished() bool {
	for i := range n.pod.Spec.Containers {
		spec := &n.pod.Spec.Containers[i]
		c := n.o.current(spec.Name, "")
		if c == nil || !c.ended() || restarts(n.pod, spec, false, c) {
			return false
		}
	}
	return true
}

func (n *next) containers() {
	if n.finished() {
		n.endSidecars()
		return
	}
	for i := range n.pod.Spec.Containers {
		spec := &n.pod.Spec.Containers[i]
		n.maintain(spec, false, n.o.current(spec.Name, ""))
	}
}

// ephemeralContainers starts each ephemeral container once. It does so even while init containers
// run, because a user may want to debug those.
func (n *next) ephemeralContainers() {
	for i := range n.pod.Spec.EphemeralContainers {
		e := &n.pod.Spec.EphemeralContainers[i]
		before := len(n.plan.Start)
		n.maintain(Ephemeral(e), false, n.o.latest(e.Name, ""))
		if target := n.o.latest(e.TargetContainerName, ""); len(n.plan.Start) > before && target != nil && target.State == Running {
			n.plan.Start[before].Target = target.ID
		}
	}
}

// endSidecars stops running sidecars in reverse start order. The pod has ended when none is left.
func (n *next) endSidecars() {
	for i := range slices.Backward(n.pod.Spec.InitContainers) {
		if c := n.o.latest(n.pod.Spec.InitContainers[i].Name, ""); c != nil && c.State == Running {
			n.kill(c, "", nil)
		}
	}
	n.plan.Ended = len(n.plan.Kill) == 0
}

// maintain starts or restarts a container that should be running, and stops one that failed a probe
// or whose image changed.
func (n *next) maintain(spec *corev1.Container, init bool, c *Container) {
	if c != nil && c.State == Running {
		if health := n.o.Health[c.ID]; c.outdated(spec) {
			// Start it in the same plan, because a new image restarts it under every policy.
			n.kill(c, "definition changed, will be restarted", nil)
			n.plan.Start = append(n.plan.Start, Start{Spec: spec, Attempt: c.Attempt + 1, Epoch: n.o.epoch})
		} else if health.Failed != "" {
			message, grace := probeFailure(spec, health)
			if restartPolicy(n.pod, spec) != corev1.RestartPolicyNever {
				message += ", will be restarted"
			}
			n.kill(c, message, grace)
		}
		return
	}
	if f, ok := n.o.failure(spec); ok && n.now.Before(f.Retry) {
		n.wakeAt(f.Retry)
		if shown := f.At.Add(showPullFailure); f.Reason == ReasonPull && n.now.Before(shown) {
			n.wakeAt(shown)
		}
		return
	}
	start := Start{Spec: spec, Epoch: n.o.epoch}
	switch {
	case c == nil:
		// Count instances in older sandboxes too, so that the restart count never decreases.
		if old := n.o.latest(spec.Name, ""); old != nil {
			start.Attempt = old.Attempt + 1
			if old.Epoch < n.o.epoch {
				start.Backoff = Backoff(old.restartDelay(spec))
			}
		}
	case c.State == Created:
		start.Attempt, start.Backoff, start.Replace = c.Attempt, c.Backoff, c.ID
	default:
		if !restarts(n.pod, spec, init, c) {
			return
		}
		if due := c.Finished.Add(c.restartDelay(spec)); n.now.Before(due) {
			n.wakeAt(due)
			return
		}
		if c.State == Unknown {
			n.kill(c, "is in an unknown state, will be restarted", nil) // It may still be running.
		}
		start.Attempt, start.Backoff = c.Attempt+1, Backoff(c.restartDelay(spec))
	}
	n.plan.Start = append(n.plan.Start, start)
}

// probeFailure returns the message and the grace period for stopping a container that failed its
// startup or liveness probe.
func probeFailure(spec *corev1.Container, h Health) (message string, graceSeconds *int64) {
	message, probe := "failed startup probe", spec.StartupProbe
	if h.Started {
		message, probe = "failed liveness probe", spec.LivenessProbe
	}
	if probe != nil {
		graceSeconds = probe.TerminationGracePeriodSeconds
	}
	return message, graceSeconds
}

// ActiveDeadline returns when the pod's activeDeadlineSeconds expires, if it has a deadline.
func ActiveDeadline(pod *corev1.Pod) (time.Time, bool) {
	if pod.Spec.ActiveDeadlineSeconds == nil || pod.Status.StartTime == nil {
		return time.Time{}, false
	}
	return pod.Status.StartTime.Add(time.Duration(*pod.Spec.ActiveDeadlineSeconds) * time.Second), true
}
