package plan

import (
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Plan lists the actions needed to sync a pod. They are executed in the order of the fields.
type Plan struct {
	Kill       []Kill   // containers to stop, one at a time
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
}

// Start is a container to start.
type Start struct {
	Spec    *corev1.Container
	Attempt int
	Backoff time.Duration // restart back-off to store with the new container
	Replace string        // ID of a created but never started container to remove first
	Target  string        // ID of the container whose PID namespace to join, if any
}

// Next returns the actions needed to sync the pod at the given time.
func Next(pod *corev1.Pod, o *Observed, now time.Time) Plan {
	n := &next{pod: pod, o: o, now: now}
	if deadline, ok := deadline(pod); ok {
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

// everythingEnded reports, for a pod without a ready sandbox, whether no container needs a new one.
func (n *next) everythingEnded() bool {
	for i := range n.pod.Spec.InitContainers {
		spec := &n.pod.Spec.InitContainers[i]
		c := n.o.latest(spec.Name, "")
		if c != nil && c.ended() && !c.succeeded() && !IsSidecar(spec) && !restarts(n.pod, spec, true, c) {
			return true
		}
	}
	for i := range n.pod.Spec.Containers {
		spec := &n.pod.Spec.Containers[i]
		c := n.o.latest(spec.Name, "")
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
		if n.o.latest(specs[i].Name, n.o.Sandbox.ID) != nil {
			done = i - 1
		}
	}
	for i := range n.pod.Spec.Containers {
		if n.o.latest(n.pod.Spec.Containers[i].Name, n.o.Sandbox.ID) != nil {
			done = len(specs) - 1
		}
	}

	for i := range specs {
		spec := &specs[i]
		c := n.o.latest(spec.Name, n.o.Sandbox.ID)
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
		c := n.o.latest(spec.Name, "")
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
		n.maintain(spec, false, n.o.latest(spec.Name, ""))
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
			n.plan.Kill = append(n.plan.Kill, Kill{c.ID, c.Name, "the pod's containers have ended"})
		}
	}
	n.plan.Ended = len(n.plan.Kill) == 0
}

// maintain starts or restarts a container that should be running, and stops one that failed a probe
// or whose image changed.
func (n *next) maintain(spec *corev1.Container, init bool, c *Container) {
	if c != nil && c.State == Running {
		if reason := n.o.Health[c.ID].Failed; reason != "" {
			n.plan.Kill = append(n.plan.Kill, Kill{c.ID, c.Name, reason})
		} else if c.Image != "" && c.Image != spec.Image {
			n.plan.Kill = append(n.plan.Kill, Kill{c.ID, c.Name, fmt.Sprintf("its image changed from %s to %s", c.Image, spec.Image)})
		}
		return
	}
	if f, ok := n.o.Failures[spec.Name]; ok && n.now.Before(f.Retry) {
		n.wakeAt(f.Retry)
		if shown := f.At.Add(showPullFailure); f.Reason == ReasonPull && n.now.Before(shown) {
			n.wakeAt(shown)
		}
		return
	}
	start := Start{Spec: spec}
	switch {
	case c == nil:
		// Count instances in older sandboxes too, so that the restart count never decreases.
		if old := n.o.latest(spec.Name, ""); old != nil {
			start.Attempt = old.Attempt + 1
		}
	case c.State == Created:
		start.Attempt, start.Backoff, start.Replace = c.Attempt, c.Backoff, c.ID
	default:
		if !restarts(n.pod, spec, init, c) {
			return
		}
		if due := c.Finished.Add(c.pause()); n.now.Before(due) {
			n.wakeAt(due)
			return
		}
		start.Attempt, start.Backoff = c.Attempt+1, Backoff(c.pause())
	}
	n.plan.Start = append(n.plan.Start, start)
}

// deadline returns when the pod's activeDeadlineSeconds expires, if it has a deadline.
func deadline(pod *corev1.Pod) (time.Time, bool) {
	if pod.Spec.ActiveDeadlineSeconds == nil || pod.Status.StartTime == nil {
		return time.Time{}, false
	}
	return pod.Status.StartTime.Add(time.Duration(*pod.Spec.ActiveDeadlineSeconds) * time.Second), true
}
