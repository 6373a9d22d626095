package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/kube/condition"
)

// container is a container with its pod and its status.
type container struct {
	*corev1.Container
	pod    *corev1.Pod
	status *corev1.ContainerStatus
	init   bool // it has to complete: a sidecar is no init container here
}

func containersOf(pod *corev1.Pod) (list []container) {
	specs, statuses := containerSpecs(&pod.Spec), containerStatuses(pod)
	for i := range statuses {
		if j := slices.IndexFunc(specs, func(c corev1.Container) bool { return c.Name == statuses[i].Name }); j >= 0 {
			init := j < len(pod.Spec.InitContainers) && ptr.Deref(specs[j].RestartPolicy, "") != corev1.ContainerRestartPolicyAlways
			list = append(list, container{&specs[j], pod, &statuses[i], init})
		}
	}
	return list
}

func (q *inquiry) containers(pod *corev1.Pod) (causes []*cause) {
	for _, c := range containersOf(pod) {
		causes = append(causes, q.container(c)...)
	}
	return causes
}

func (q *inquiry) container(c container) []*cause {
	state, last := c.status.State, c.status.LastTerminationState.Terminated
	switch {
	case state.Waiting != nil:
		return q.waitingContainer(c)
	case state.Terminated != nil:
		sidecar := !c.init && slices.ContainsFunc(c.pod.Spec.InitContainers, func(i corev1.Container) bool { return i.Name == c.Name })
		restarts := !c.init && c.status.RestartCount > 0 && c.pod.Spec.RestartPolicy == corev1.RestartPolicyAlways
		if wasLost(state.Terminated) || sidecar && hasEnded(c.pod) || state.Terminated.ExitCode == 0 && !restarts {
			return nil
		}
		return q.termination(c, state.Terminated, false)
	case state.Running == nil:
		return nil
	}
	// A container that has crashed repeatedly counts as recovered once it has clearly outlived its
	// last instance.
	if last != nil && !wasLost(last) && c.status.RestartCount >= 2 &&
		!q.lasted(state.Running.StartedAt, min(2*last.FinishedAt.Sub(last.StartedAt.Time)+brief, 2*patience)) {
		return q.termination(c, last, true)
	}
	if c.init && q.lasted(state.Running.StartedAt, q.grace()) {
		if causes := q.withoutDNS(c); causes != nil {
			return causes
		}
		log := logRequest{pod: c.pod, container: c.Name}
		return withLog(q.likely(Finding{
			Code: "InitContainerRunning", Severity: Warning, Object: q.workloadOf(c.pod), Next: log.command(),
			Cause:    fmt.Sprintf("Init container %s has not finished, and may be waiting for something.", c.Name),
			Evidence: []string{about(c.pod, "it has been running since "+timestamp(state.Running.StartedAt.Time))},
		}), log)
	}
	if !c.status.Ready && ptr.Deref(c.status.Started, false) && c.ReadinessProbe != nil {
		return q.readiness(c)
	}
	return nil
}

// wasLost reports whether a container ended with its node or pod, and not by a fault of its own.
func wasLost(t *corev1.ContainerStateTerminated) bool {
	return t.Reason == "Unknown" || t.Reason == "ContainerStatusUnknown"
}

func (q *inquiry) waitingContainer(c container) []*cause {
	waiting, last := c.status.State.Waiting, c.status.LastTerminationState.Terminated
	switch waiting.Reason {
	case "ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull":
		return q.image(c)
	case "CrashLoopBackOff":
		if last != nil && !wasLost(last) {
			return q.termination(c, last, true)
		}
	case "CreateContainerConfigError", "CreateContainerError", "RunContainerError", "PostStartHookError":
		if causes := q.missingSources(c.pod, environmentSources(c.Container)); causes != nil {
			return causes
		}
		return q.startFailure(c, waiting.Reason, waiting.Message)
	}
	return nil
}

// termination explains why an instance of a container has ended. previous says that it is the last
// state in the container's status, and not the current one.
func (q *inquiry) termination(c container, t *corev1.ContainerStateTerminated, previous bool) []*cause {
	if t.Reason == "StartError" {
		return q.startFailure(c, t.Reason, t.Message)
	}
	log := logRequest{pod: c.pod, container: c.Name, previous: previous}
	f := Finding{Object: q.workloadOf(c.pod), Next: log.command(), Evidence: []string{
		about(c.pod, fmt.Sprintf("%s with exit code %d after %v; %s", t.Reason, t.ExitCode, t.FinishedAt.Sub(t.StartedAt.Time), count(int(c.status.RestartCount), "restart"))),
	}}
	if t.Reason == "OOMKilled" {
		f.Code, f.Cause = "OutOfMemory", fmt.Sprintf("Container %s was killed, because its pod or node ran out of memory.", c.Name)
		if limit, ok := c.Resources.Limits[corev1.ResourceMemory]; ok {
			f.Cause, f.Next = fmt.Sprintf("Container %s was killed for lack of memory. Its limit is %s.", c.Name, &limit), edit(f.Object)
		}
		return q.certain(f)
	}
	// A program that is told to stop exits with one of these codes, as a rule.
	mayBeStopped := (c.LivenessProbe != nil || c.StartupProbe != nil || c.Lifecycle != nil && c.Lifecycle.PostStart != nil) &&
		slices.Contains([]int32{0, 2, 137, 143}, t.ExitCode)
	if kill := q.lastKill(c); kill != nil {
		// The kubelet drops events when a pod has many, so an older one still counts for something.
		if current := !lastSeen(kill).Before(t.StartedAt.Time); current || mayBeStopped {
			return q.stoppedByKubelet(c, f, kill, current)
		}
	}
	if t.Message != "" {
		f.Evidence = append(f.Evidence, "termination message: "+q.redact(c.pod, t.Message))
	}
	f.Code, f.Cause = "ContainerCrashes", fmt.Sprintf("Container %s exits with code %d.", c.Name, t.ExitCode)
	switch t.ExitCode {
	case 0:
		f.Code, f.Cause = "ContainerCompletes", fmt.Sprintf("Container %s exits with code 0, and its restart policy starts it again. It must keep running, or be a Job.", c.Name)
	case 137:
		f.Code, f.Cause = "ContainerKilled", fmt.Sprintf("Container %s is killed by SIGKILL, possibly for lack of memory.", c.Name)
	}
	if mayBeStopped {
		f.Evidence = append(f.Evidence, "a failed probe or hook would end it in the same way, but no event reports one")
	}
	f.Certain = !mayBeStopped && t.ExitCode != 137
	if f.Code == "ContainerCrashes" && !hasEnded(c.pod) {
		return append(withLog(q.likely(f), log), q.withoutDNS(c)...)
	}
	return withLog(q.likely(f), log)
}

// lastKill returns the event of the last time that the kubelet stopped a container for a fault.
func (q *inquiry) lastKill(c container) *corev1.Event {
	if c.LivenessProbe == nil && c.StartupProbe == nil && c.Lifecycle == nil {
		return nil
	}
	return q.lastEvent(c.pod, func(e *corev1.Event) bool {
		return e.Reason == "Killing" && strings.Contains(e.Message, "Container "+c.Name+" failed ")
	})
}

func (q *inquiry) stoppedByKubelet(c container, f Finding, kill *corev1.Event, certain bool) []*cause {
	var failure string
	switch {
	case strings.Contains(kill.Message, "liveness probe"):
		f.Code, f.Cause = "LivenessProbeFails", fmt.Sprintf("Container %s is restarted, because its liveness probe fails: %s.", c.Name, describeProbe(c.LivenessProbe))
		failure = q.probeFailure(c, "Liveness", c.LivenessProbe)
	case strings.Contains(kill.Message, "startup probe"):
		f.Code, f.Cause = "StartupProbeFails", fmt.Sprintf("Container %s is restarted, because its startup probe fails: %s.", c.Name, describeProbe(c.StartupProbe))
		failure = q.probeFailure(c, "Startup", c.StartupProbe)
	default:
		f.Code, f.Cause = "HookFails", fmt.Sprintf("Container %s is restarted, because its postStart hook fails.", c.Name)
		if e := q.lastEvent(c.pod, c.event("FailedPostStartHook", "")); e != nil {
			failure = q.describeEvent(c.pod, e)
		}
	}
	f.Evidence, f.Certain = append([]string{failure, q.describeEvent(c.pod, kill)}, f.Evidence...), certain
	return q.likely(f)
}

// event matches the container's events with a reason and a part of the message.
func (c container) event(reason, part string) func(*corev1.Event) bool {
	return func(e *corev1.Event) bool {
		return e.Reason == reason && strings.HasSuffix(e.InvolvedObject.FieldPath, "{"+c.Name+"}") && strings.Contains(e.Message, part)
	}
}

// probeFailure returns the last failure of a probe as evidence, or "".
func (q *inquiry) probeFailure(c container, name string, probe *corev1.Probe) string {
	e := q.lastEvent(c.pod, c.event("Unhealthy", name+" probe "))
	switch {
	case e == nil:
		return ""
	case probe == nil || probe.Exec != nil:
		return q.describeEvent(c.pod, e)
	}
	return about(c.pod, e.Message) // the kubelet reports the status of a response, but not its body
}

// readiness explains a running container that is not ready. Every application fails this probe
// while it starts, so a container that was never ready gets time.
func (q *inquiry) readiness(c container) []*cause {
	probe, started := c.ReadinessProbe, c.status.State.Running.StartedAt
	delay := time.Duration(probe.InitialDelaySeconds) * time.Second
	allowed := delay + max(slow, time.Duration(probe.PeriodSeconds)*time.Duration(probe.FailureThreshold)*time.Second)
	changed := condition.OfPod(c.pod, corev1.ContainersReady).LastTransitionTime
	wasReady := changed.Sub(started.Time) > brief && q.lasted(changed, brief)
	if !wasReady && !q.lasted(started, allowed) {
		if q.progress == "" && !q.surveying() {
			q.underWay("%s is starting, and its readiness probe has not passed yet. %s", identify(c.pod), q.probeFailure(c, "Readiness", probe))
		}
		return nil
	}
	log := logRequest{pod: c.pod, container: c.Name}
	f := Finding{
		Code: "ReadinessProbeFails", Object: q.workloadOf(c.pod), Next: log.command(),
		Cause:    fmt.Sprintf("Container %s runs, but its readiness probe fails: %s.", c.Name, describeProbe(probe)),
		Evidence: []string{q.probeFailure(c, "Readiness", probe)},
	}
	f.Certain = f.Evidence[0] != ""
	if probe.Exec == nil && strings.Contains(f.Evidence[0], "connection refused") {
		f.Evidence = append(f.Evidence, "nothing listens on that port of the pod's address; a server on 127.0.0.1 is not reached")
	}
	if len(c.Ports) > 0 && probe.Exec == nil {
		f.Evidence = append(f.Evidence, "the container declares the ports "+some(describePorts(c.Ports)))
	}
	return withLog(q.likely(f), log)
}

func describeProbe(p *corev1.Probe) string {
	switch {
	case p == nil:
		return "it has been removed since"
	case p.HTTPGet != nil:
		path, _, _ := strings.Cut(p.HTTPGet.Path, "?") // A query or an argument may hold a password.
		return fmt.Sprintf("GET %s on port %s", path, &p.HTTPGet.Port)
	case p.TCPSocket != nil:
		return fmt.Sprintf("a connection to port %s", &p.TCPSocket.Port)
	case p.GRPC != nil:
		return fmt.Sprintf("a gRPC health check on port %d", p.GRPC.Port)
	case p.Exec != nil && len(p.Exec.Command) > 0:
		program, _, _ := strings.Cut(p.Exec.Command[0], " ")
		return "the command " + program
	}
	return "its action is unknown"
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
