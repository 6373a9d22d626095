package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/defaults"
)

// Reasons for a container's waiting state, with upstream's names.
const (
	reasonCreating     = "ContainerCreating"
	reasonInitializing = "PodInitializing"
	reasonCrashLoop    = "CrashLoopBackOff"
	reasonRestartAll   = "RestartingAllContainers"
	reasonPullBackOff  = "ImagePullBackOff"

	// ReasonPull is the reason of a Failure to pull an image.
	ReasonPull = "ErrImagePull"
)

const showPullFailure = 2 * time.Second

// maxPodMessageBytes is upstream's limit for the termination messages of all containers of a pod.
const maxPodMessageBytes = 12 << 10

// Status computes the pod status. pod.Status must be the most recent status: transition times, the
// start time and conditions set by other components are preserved from it.
func Status(pod *corev1.Pod, o *Observed, now time.Time) corev1.PodStatus {
	o = o.inEpoch(pod)
	status := *pod.Status.DeepCopy()
	status.ObservedGeneration = pod.Generation
	if status.StartTime == nil {
		start := seconds(now)
		status.StartTime = &start
	}
	if status.QOSClass == "" {
		status.QOSClass = QOSClass(pod)
	}
	SetAddresses(&status, pod, o)

	s := &statuses{pod: pod, o: o, now: now}
	s.initialized = initialized(pod, o)
	status.InitContainerStatuses = s.of(pod.Spec.InitContainers, true)
	keepCompleted(pod, status.InitContainerStatuses)
	status.ContainerStatuses = s.of(pod.Spec.Containers, false)
	status.EphemeralContainerStatuses = s.ephemeral()
	limitMessages(&status)
	status.Phase = phase(pod, o, s.initialized)
	status.Reason, status.Message = "", ""
	if o.Verdict != nil {
		status.Phase, status.Reason, status.Message = corev1.PodFailed, o.Verdict.Reason, o.Verdict.Message
		// A rejected pod has no container statuses, or kubectl would show theirs instead of the reason.
		if o.Sandbox == nil && len(o.Containers) == 0 && len(pod.Status.ContainerStatuses) == 0 {
			status.InitContainerStatuses, status.ContainerStatuses = nil, nil
		}
	}
	if o.Stopping && status.Phase == corev1.PodPending && !o.anyRunning() {
		status.Phase = corev1.PodFailed // It was deleted before all of its containers had started.
	}
	conditions(&status, pod, o, s.initialized, now)
	return status
}

// keepCompleted keeps the status of a completed init container while it runs again in a new
// sandbox. Unless its restart policy is Always, the API server would reject the whole status
// otherwise.
func keepCompleted(pod *corev1.Pod, statuses []corev1.ContainerStatus) {
	if canRestartAll(pod) {
		return
	}
	for i, old := range pod.Status.InitContainerStatuses {
		if t := old.State.Terminated; t != nil && t.ExitCode == 0 && i < len(statuses) && statuses[i].State.Terminated == nil &&
			restartPolicy(pod, &pod.Spec.InitContainers[i]) != corev1.RestartPolicyAlways {
			statuses[i] = *old.DeepCopy()
		}
	}
}

// limitMessages cuts each termination message to its container's equal share of maxPodMessageBytes.
func limitMessages(status *corev1.PodStatus) {
	all := slices.Concat(status.InitContainerStatuses, status.ContainerStatuses, status.EphemeralContainerStatuses)
	for _, c := range all {
		for _, t := range []*corev1.ContainerStateTerminated{c.State.Terminated, c.LastTerminationState.Terminated} {
			if share := maxPodMessageBytes / len(all); t != nil && len(t.Message) > share {
				t.Message = strings.ToValidUTF8(t.Message[:share], "") // The cut may split a character.
			}
		}
	}
}

func (o *Observed) anyRunning() bool {
	return slices.ContainsFunc(o.Containers, func(c Container) bool { return c.State == Running })
}

// SetAddresses sets the host IPs and pod IPs in status, if they are known.
func SetAddresses(status *corev1.PodStatus, pod *corev1.Pod, o *Observed) {
	status.HostIP, status.HostIPs = "", nil
	for _, ip := range o.HostIPs {
		status.HostIPs = append(status.HostIPs, corev1.HostIP{IP: ip})
	}
	if len(o.HostIPs) > 0 {
		status.HostIP = o.HostIPs[0]
	}
	// A terminated pod keeps its last IPs in the status, as it does upstream.
	ips := []string(nil)
	if pod.Spec.HostNetwork {
		ips = o.HostIPs
	} else if o.Sandbox != nil {
		ips = o.Sandbox.IPs
	}
	if len(ips) == 0 {
		return
	}
	status.PodIP, status.PodIPs = ips[0], nil
	for _, ip := range ips {
		status.PodIPs = append(status.PodIPs, corev1.PodIP{IP: ip})
	}
}

// initialized reports whether the init containers have completed, so that the regular containers
// may run.
func initialized(pod *corev1.Pod, o *Observed) bool {
	for i := range pod.Spec.Containers {
		if o.latest(pod.Spec.Containers[i].Name, "") != nil {
			return true
		}
	}
	for i := range pod.Spec.InitContainers {
		spec := &pod.Spec.InitContainers[i]
		c := o.latest(spec.Name, "")
		if c == nil {
			return false
		}
		if IsSidecar(spec) && !(c.State == Running && o.Health[c.ID].Started) || !IsSidecar(spec) && !c.succeeded() {
			return false
		}
	}
	return true
}

type statuses struct {
	pod         *corev1.Pod
	o           *Observed
	now         time.Time
	initialized bool
}

func (s *statuses) of(specs []corev1.Container, init bool) []corev1.ContainerStatus {
	var list []corev1.ContainerStatus
	for i := range specs {
		list = append(list, s.container(&specs[i], init))
	}
	return list
}

// ephemeral returns the statuses of the ephemeral containers, which are never ready.
func (s *statuses) ephemeral() (list []corev1.ContainerStatus) {
	for i := range s.pod.Spec.EphemeralContainers {
		status := s.container(Ephemeral(&s.pod.Spec.EphemeralContainers[i]), false)
		status.Ready, status.Started = false, nil
		list = append(list, status)
	}
	return list
}

func (s *statuses) container(spec *corev1.Container, init bool) corev1.ContainerStatus {
	status := corev1.ContainerStatus{Name: spec.Name, Image: spec.Image, Started: new(bool)}
	c := s.o.latest(spec.Name, "")
	status.VolumeMounts = mountStatuses(spec, c)
	if c == nil && s.o.Stopping && s.initialized {
		status.State.Terminated = &corev1.ContainerStateTerminated{
			ExitCode: 137, Reason: "ContainerStatusUnknown", Message: "The pod was terminated before the container started",
		}
		return status
	}
	if c == nil {
		status.State.Waiting = s.waiting(spec, init)
		return status
	}
	status.RestartCount, status.User = int32(c.Attempt), c.User
	status.ContainerID, status.ImageID = "containerd://"+c.ID, c.ImageID
	if old := s.o.before(c); old != nil {
		status.LastTerminationState.Terminated = terminated(old)
		// A restart counts once it has happened. Until then, clients would take the last state for
		// that of the new instance.
		if c.State == Created && c.Finished.IsZero() {
			status.RestartCount = int32(old.Attempt)
		}
	}
	switch c.State {
	case Created:
		status.State.Waiting = s.waiting(spec, init)
	case Running:
		health := s.o.Health[c.ID]
		status.State.Running = &corev1.ContainerStateRunning{StartedAt: seconds(c.Started)}
		*status.Started = health.Started
		// An init container other than a sidecar is ready only once it has completed.
		status.Ready = health.Started && health.Ready && (!init || IsSidecar(spec))
	default:
		status.Ready = init && !IsSidecar(spec) && c.succeeded()
		if waiting := s.nextAttempt(spec, init, c); waiting != nil {
			status.State.Waiting = waiting
			status.LastTerminationState.Terminated = terminated(c)
		} else {
			status.State.Terminated = terminated(c)
		}
	}
	return status
}

// mountStatuses returns the status of a container's volume mounts. c is nil if it has no instance.
func mountStatuses(spec *corev1.Container, c *Container) (list []corev1.VolumeMountStatus) {
	for _, m := range spec.VolumeMounts {
		status := corev1.VolumeMountStatus{Name: m.Name, MountPath: m.MountPath, ReadOnly: m.ReadOnly}
		if m.ReadOnly {
			status.RecursiveReadOnly = new(corev1.RecursiveReadOnlyDisabled)
			if c != nil && c.RecursiveReadOnly && m.RecursiveReadOnly != nil && *m.RecursiveReadOnly != corev1.RecursiveReadOnlyDisabled {
				status.RecursiveReadOnly = new(corev1.RecursiveReadOnlyEnabled)
			}
		}
		list = append(list, status)
	}
	return list
}

// waiting returns the waiting state of a container that has not started yet.
func (s *statuses) waiting(spec *corev1.Container, init bool) *corev1.ContainerStateWaiting {
	if f, ok := s.o.failure(spec); ok {
		return f.waiting(spec, s.now)
	}
	if init || len(s.pod.Spec.InitContainers) > 0 && !s.initialized {
		return &corev1.ContainerStateWaiting{Reason: reasonInitializing}
	}
	return &corev1.ContainerStateWaiting{Reason: reasonCreating}
}

// waiting returns the waiting state for a failure. ErrImagePull turns into ImagePullBackOff after
// showPullFailure.
func (f *Failure) waiting(spec *corev1.Container, now time.Time) *corev1.ContainerStateWaiting {
	if f.Reason == ReasonPull && !now.Before(f.At.Add(showPullFailure)) {
		return &corev1.ContainerStateWaiting{
			Reason: reasonPullBackOff, Message: fmt.Sprintf("Back-off pulling image %q: %s: %s", spec.Image, ReasonPull, f.Message),
		}
	}
	return &corev1.ContainerStateWaiting{Reason: f.Reason, Message: f.Message}
}

// nextAttempt returns the waiting state of a terminated container whose restart is delayed. It
// returns nil if the container restarts immediately or not at all.
func (s *statuses) nextAttempt(spec *corev1.Container, init bool, c *Container) *corev1.ContainerStateWaiting {
	if s.o.Stopping || s.o.Verdict != nil {
		return nil
	}
	ephemeral := slices.ContainsFunc(s.pod.Spec.EphemeralContainers, func(e corev1.EphemeralContainer) bool { return e.Name == spec.Name })
	superseded := c.Epoch < s.o.epoch && !ephemeral
	if !superseded && !restarts(s.pod, spec, init, c) {
		return nil
	}
	if f, ok := s.o.failure(spec); ok {
		return f.waiting(spec, s.now)
	}
	if superseded {
		return &corev1.ContainerStateWaiting{Reason: reasonRestartAll, Message: "A restart rule restarts all containers of the pod"}
	}
	if pause := c.restartDelay(spec); s.now.Before(c.Finished.Add(pause)) {
		return &corev1.ContainerStateWaiting{
			Reason:  reasonCrashLoop,
			Message: fmt.Sprintf("back-off %s restarting failed container=%s pod=%s_%s(%s)", pause, spec.Name, s.pod.Name, s.pod.Namespace, s.pod.UID),
		}
	}
	return nil
}

func terminated(c *Container) *corev1.ContainerStateTerminated {
	t := &corev1.ContainerStateTerminated{
		ExitCode:    c.ExitCode,
		Reason:      c.Reason,
		Message:     c.Message,
		StartedAt:   seconds(c.Started),
		FinishedAt:  seconds(c.Finished),
		ContainerID: "containerd://" + c.ID,
	}
	if c.Started.IsZero() { // The container never started.
		t.StartedAt = t.FinishedAt
	}
	if t.Reason == "" && c.succeeded() {
		t.Reason = "Completed"
	} else if t.Reason == "" {
		t.Reason = "Error"
	}
	return t
}

// phase derives the pod phase from the container states. See
// https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle/#pod-phase
func phase(pod *corev1.Pod, o *Observed, initialized bool) corev1.PodPhase {
	for i := range pod.Spec.InitContainers {
		spec := &pod.Spec.InitContainers[i]
		c := o.current(spec.Name, "")
		if c != nil && c.ended() && !c.succeeded() && !IsSidecar(spec) && (o.Stopping || !restarts(pod, spec, true, c)) {
			return corev1.PodFailed
		}
	}
	if !initialized {
		return corev1.PodPending
	}
	var waiting, running, again, failed int
	for i := range pod.Spec.Containers {
		spec := &pod.Spec.Containers[i]
		switch c := o.latest(spec.Name, ""); {
		case c == nil || c.State == Created && o.before(c) == nil:
			waiting++
		case c.State == Running:
			running++
		case !o.Stopping && (c.State == Created || c.Epoch < o.epoch || restarts(pod, spec, false, c)):
			again++
		case !c.succeeded() || c.Epoch < o.epoch:
			failed++
		}
	}
	for i := range pod.Spec.InitContainers {
		// The pod does not reach a terminal phase until its sidecars have exited.
		if c := o.latest(pod.Spec.InitContainers[i].Name, ""); c != nil && c.State == Running {
			running++
		}
	}
	switch {
	case waiting > 0:
		return corev1.PodPending
	case running+again > 0:
		return corev1.PodRunning
	case failed > 0:
		return corev1.PodFailed
	default:
		return corev1.PodSucceeded
	}
}

// conditions sets the conditions that belong to the kubelet and leaves the others alone.
func conditions(status *corev1.PodStatus, pod *corev1.Pod, o *Observed, initialized bool, now time.Time) {
	set := func(kind corev1.PodConditionType, ok bool, reason, message string) {
		c := corev1.PodCondition{Type: kind, Status: corev1.ConditionTrue, ObservedGeneration: pod.Generation}
		if !ok {
			c.Status, c.Reason, c.Message = corev1.ConditionFalse, reason, message
		}
		SetCondition(status, c, now)
	}
	ended := status.Phase == corev1.PodSucceeded || status.Phase == corev1.PodFailed
	endedReason := map[corev1.PodPhase]string{corev1.PodSucceeded: "PodCompleted", corev1.PodFailed: "PodFailed"}[status.Phase]

	set(corev1.PodReadyToStartContainers, o.Sandbox != nil && o.Sandbox.Ready && !ended, "", "")
	if initialized && status.Phase == corev1.PodSucceeded {
		// Upstream sets a reason here even though the condition is true.
		SetCondition(status, corev1.PodCondition{Type: corev1.PodInitialized, Status: corev1.ConditionTrue, Reason: endedReason, ObservedGeneration: pod.Generation}, now)
	} else {
		set(corev1.PodInitialized, initialized, "ContainersNotInitialized", "containers with incomplete status: "+names(status.InitContainerStatuses))
	}

	var serving []corev1.ContainerStatus
	for i := range pod.Spec.InitContainers {
		if IsSidecar(&pod.Spec.InitContainers[i]) {
			serving = append(serving, status.InitContainerStatuses[i])
		}
	}
	serving = append(serving, status.ContainerStatuses...)
	reason, message := "ContainersNotReady", "containers with unready status: "+names(serving)
	if ended {
		reason, message = endedReason, ""
	}
	ready := !ended && !slices.ContainsFunc(serving, func(c corev1.ContainerStatus) bool { return !c.Ready })
	set(corev1.ContainersReady, ready, reason, message)
	for _, gate := range pod.Spec.ReadinessGates {
		i := slices.IndexFunc(status.Conditions, func(c corev1.PodCondition) bool { return c.Type == gate.ConditionType })
		if ready && (i < 0 || status.Conditions[i].Status != corev1.ConditionTrue) {
			ready, reason, message = false, "ReadinessGatesNotReady", fmt.Sprintf("the status of pod readiness gate %q is not \"True\"", gate.ConditionType)
		}
	}
	set(corev1.PodReady, ready, reason, message)
	set(corev1.PodScheduled, true, "", "")
	if o.trigger != nil && !ended {
		SetCondition(status, corev1.PodCondition{
			Type: corev1.AllContainersRestarting, Status: corev1.ConditionTrue, ObservedGeneration: pod.Generation,
			Reason: "RestartAllContainersStarted", Message: "container " + o.trigger.Name + " exited with a code that restarts all containers",
		}, now)
	} else if canRestartAll(pod) {
		set(corev1.AllContainersRestarting, false, endedReason, "")
	}
	if v := o.Verdict; v != nil && v.Disruption {
		SetCondition(status, corev1.PodCondition{
			Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, ObservedGeneration: pod.Generation,
			Reason: corev1.PodReasonTerminationByKubelet, Message: v.Message,
		}, now)
	}
}

// SetCondition adds or replaces the condition of c's type. The transition time changes only when
// the status does.
func SetCondition(status *corev1.PodStatus, c corev1.PodCondition, now time.Time) {
	c.LastTransitionTime = seconds(now)
	for i := range status.Conditions {
		old := &status.Conditions[i]
		if old.Type != c.Type {
			continue
		}
		if old.Status == c.Status {
			c.LastTransitionTime = old.LastTransitionTime
		}
		c.LastProbeTime = old.LastProbeTime
		*old = c
		return
	}
	status.Conditions = append(status.Conditions, c)
}

// seconds truncates t to the API's precision. Otherwise a computed status would always differ from
// the stored one.
func seconds(t time.Time) metav1.Time {
	return metav1.Time{Time: t.Truncate(time.Second)}
}

func names(list []corev1.ContainerStatus) string {
	var unready []string
	for _, c := range list {
		if !c.Ready {
			unready = append(unready, c.Name)
		}
	}
	return "[" + strings.Join(unready, " ") + "]"
}

// QOSClass returns the pod's QoS class. Unlike the API server's function, it also accepts a pod whose
// requests have not been defaulted to its limits.
func QOSClass(pod *corev1.Pod) corev1.PodQOSClass {
	pod = pod.DeepCopy()
	for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			requests := corev1.ResourceList{}
			maps.Copy(requests, list[i].Resources.Limits)
			maps.Copy(requests, list[i].Resources.Requests)
			list[i].Resources.Requests = requests
		}
	}
	return defaults.QOSClass(pod)
}
