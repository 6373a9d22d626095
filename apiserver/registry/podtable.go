package registry

import (
	"fmt"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/kube/condition"
)

var podColumns = []metav1.TableColumnDefinition{
	nameColumn,
	column("Ready", "The aggregate readiness state of this pod for accepting traffic."),
	column("Status", "The aggregate status of the containers in this pod."),
	column("Restarts", "The number of times the containers in this pod have been restarted and when the last container in this pod has restarted."),
	ageColumn,
	wide(column("IP", corev1.PodStatus{}.SwaggerDoc()["podIP"])),
	wide(column("Node", corev1.PodSpec{}.SwaggerDoc()["nodeName"])),
	wide(column("Nominated Node", corev1.PodStatus{}.SwaggerDoc()["nominatedNodeName"])),
	wide(column("Readiness Gates", corev1.PodSpec{}.SwaggerDoc()["readinessGates"])),
}

func podCells(pod *corev1.Pod, now time.Time) []any {
	s := summarize(pod)
	restarts := strconv.Itoa(s.restarts.count)
	if s.restarts.count > 0 && !s.restarts.last.IsZero() {
		restarts += " (" + age(s.restarts.last, now) + " ago)"
	}
	return []any{
		pod.Name, fmt.Sprintf("%d/%d", s.ready, s.containers), s.state, restarts, age(pod.CreationTimestamp.Time, now),
		or(pod.Status.PodIP, none), or(pod.Spec.NodeName, none), or(pod.Status.NominatedNodeName, none), readinessGates(pod),
	}
}

// summary holds a pod's table cells: how many of its containers (including sidecars) are ready, its
// status and its restarts.
type summary struct {
	ready, containers int
	state             string
	restarts          restarts
}

type restarts struct {
	count int
	last  time.Time
}

func (r *restarts) add(c *corev1.ContainerStatus) {
	r.count += int(c.RestartCount)
	if ended := c.LastTerminationState.Terminated; ended != nil && ended.FinishedAt.After(r.last) {
		r.last = ended.FinishedAt.Time
	}
}

// summarize computes the cells. The status is, in increasing precedence: the phase, the state of
// the containers, the init container that the pod waits for, and the deletion.
func summarize(pod *corev1.Pod) summary {
	s := summary{containers: len(pod.Spec.Containers), state: or(pod.Status.Reason, string(pod.Status.Phase))}
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonSchedulingGated {
			s.state = corev1.PodReasonSchedulingGated
		}
	}
	if waiting, sidecars := s.initialize(pod); !waiting || conditionTrue(pod, corev1.PodInitialized) {
		s.restarts = sidecars // Restarts of completed init containers no longer count.
		s.run(pod)
	}
	if pod.DeletionTimestamp != nil {
		if pod.Status.Reason == "NodeLost" { // The state of containers on a lost node is unknown.
			s.state = "Unknown"
		} else if pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
			s.state = "Terminating"
		}
	}
	return s
}

// initialize examines the init containers in order, up to the first that the pod is waiting for.
func (s *summary) initialize(pod *corev1.Pod) (waiting bool, ofSidecars restarts) {
	sidecars := map[string]bool{}
	for _, c := range pod.Spec.InitContainers {
		if c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways {
			sidecars[c.Name] = true
			s.containers++
		}
	}
	for i := range pod.Status.InitContainerStatuses {
		c := &pod.Status.InitContainerStatuses[i]
		s.restarts.add(c)
		if sidecars[c.Name] {
			ofSidecars.add(c)
		}
		switch ended, held := c.State.Terminated, c.State.Waiting; {
		case ended != nil && ended.ExitCode == 0:
			continue
		case sidecars[c.Name] && c.Started != nil && *c.Started:
			if c.Ready {
				s.ready++
			}
			continue
		case ended != nil:
			s.state = "Init:" + endReason(ended)
		case held != nil && held.Reason != "" && held.Reason != "PodInitializing":
			s.state = "Init:" + held.Reason
		default:
			s.state = fmt.Sprintf("Init:%d/%d", i, len(pod.Spec.InitContainers))
		}
		return true, ofSidecars
	}
	return false, ofSidecars
}

// run examines the regular containers. The first one that is not running determines the status.
func (s *summary) run(pod *corev1.Pod) {
	running, failure := false, ""
	for i := len(pod.Status.ContainerStatuses) - 1; i >= 0; i-- {
		c := &pod.Status.ContainerStatuses[i]
		s.restarts.add(c)
		switch ended, held := c.State.Terminated, c.State.Waiting; {
		case held != nil && held.Reason != "":
			s.state = held.Reason
		case ended != nil:
			s.state = endReason(ended)
			if ended.ExitCode != 0 {
				failure = s.state
			}
		case c.Ready && c.State.Running != nil:
			running = true
			s.ready++
		}
	}
	if s.state == "Completed" { // A pod shows Completed only if all its containers have completed.
		switch {
		case running && conditionTrue(pod, corev1.PodReady):
			s.state = "Running"
		case failure != "":
			s.state = failure
		case running:
			s.state = "NotReady"
		}
	}
}

func endReason(ended *corev1.ContainerStateTerminated) string {
	switch {
	case ended.Reason != "":
		return ended.Reason
	case ended.Signal != 0:
		return fmt.Sprintf("Signal:%d", ended.Signal)
	}
	return fmt.Sprintf("ExitCode:%d", ended.ExitCode)
}

func conditionTrue(pod *corev1.Pod, kind corev1.PodConditionType) bool {
	return condition.OfPod(pod, kind).Status == corev1.ConditionTrue
}

func readinessGates(pod *corev1.Pod) string {
	if len(pod.Spec.ReadinessGates) == 0 {
		return none
	}
	open := 0
	for _, gate := range pod.Spec.ReadinessGates {
		if conditionTrue(pod, gate.ConditionType) {
			open++
		}
	}
	return fmt.Sprintf("%d/%d", open, len(pod.Spec.ReadinessGates))
}
