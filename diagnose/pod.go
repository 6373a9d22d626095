package diagnose

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/kube/condition"
)

// pod follows a pod's life in order: scheduling, its node, volumes and sandbox, containers,
// readiness.
func (q *inquiry) pod(pod *corev1.Pod) []*cause {
	switch {
	case pod.Status.Phase == corev1.PodSucceeded:
		return nil
	case pod.Status.Phase == corev1.PodFailed:
		return q.failedPod(pod)
	case pod.Spec.NodeName == "":
		return q.unscheduled(pod)
	case isReady(pod):
		return q.containers(pod) // one may be between two crashes
	}
	if causes := q.nodeOf(pod); causes != nil {
		return causes
	}
	if causes := q.tinyMemoryLimit(pod); causes != nil {
		return causes
	}
	if causes := q.containers(pod); causes != nil {
		return causes
	}
	if causes := q.lingeringSidecar(pod); causes != nil {
		return causes
	}
	if causes := q.podSetup(pod); causes != nil {
		return causes
	}
	ready := condition.OfPod(pod, corev1.PodReady)
	if ready.Reason == "ReadinessGatesNotReady" && q.lasted(condition.OfPod(pod, corev1.ContainersReady).LastTransitionTime, slow) {
		return q.certain(Finding{
			Code: "ReadinessGateUnmet", Object: q.workloadOf(pod), Cause: "The containers are ready, but the controller of a readiness gate has not admitted the pod.",
			Evidence: []string{about(pod, ready.Message)}, Next: kubectl("describe", identify(pod)),
		})
	}
	since := pod.CreationTimestamp
	if since.Before(&ready.LastTransitionTime) {
		since = ready.LastTransitionTime
	}
	if q.lasted(since, patience) && !inStartupProbe(pod) {
		return q.unknownCause(pod, "A pod does not become ready", about(pod, "phase "+string(pod.Status.Phase), ready.Message))
	}
	return q.underWay("%s is starting.", identify(pod))
}

// nodeOf returns what keeps the pod's node from running any pod.
func (q *inquiry) nodeOf(pod *corev1.Pod) []*cause {
	node, found := get[*corev1.Node](q, "", pod.Spec.NodeName)
	switch found {
	case missing:
		return q.certain(Finding{
			Code: "NodeMissing", Object: q.workloadOf(pod), Cause: fmt.Sprintf("The pod is assigned to node %s, which does not exist.", pod.Spec.NodeName),
			Evidence: []string{about(pod, "spec.nodeName is "+pod.Spec.NodeName)}, Next: kubectlIn("", "get", "nodes"),
		})
	case present:
		if causes := q.nodeDown(node); causes != nil {
			return append(causes, filter(q.claimsOf(pod), func(c *cause) bool { return c.Code == "VolumeNodeDown" })...)
		}
	}
	return nil
}

// podSetup explains a pod whose volumes or sandbox are not ready. The kubelet reports that only in
// events.
func (q *inquiry) podSetup(pod *corev1.Pod) []*cause {
	running := slices.ContainsFunc(containerStatuses(pod), func(s corev1.ContainerStatus) bool { return s.State.Running != nil })
	if running || condition.OfPod(pod, corev1.PodReadyToStartContainers).Status == corev1.ConditionTrue || !q.lasted(pod.CreationTimestamp, brief) {
		return nil
	}
	if causes := append(q.missingSources(pod, volumeSources(pod)), q.claimsOf(pod)...); len(causes) > 0 {
		return causes
	}
	e := q.lastEvent(pod, withReason("FailedMount", "FailedAttachVolume", "FailedCreatePodSandBox", "NetworkNotReady", "FailedPrepareDynamicResources"))
	if e == nil {
		return nil
	}
	// A first failure is normal while a driver registers, or a volume leaves another node.
	if !q.lasted(q.failingSince(pod, e), slow/2) {
		return q.underWay("%s is being set up: %s", identify(pod), sentence(e.Message))
	}
	f := Finding{
		Code: "SandboxFailed", Object: q.workloadOf(pod), Cause: "The node cannot set up the pod's sandbox, network or devices.",
		Evidence: []string{q.describeEvent(pod, e)}, Next: kubectl("describe", identify(pod)),
	}
	if e.Reason == "FailedMount" || e.Reason == "FailedAttachVolume" {
		f.Code, f.Cause = "MountFailed", "A volume cannot be attached or mounted."
	}
	return q.certain(f)
}

func (q *inquiry) failedPod(pod *corev1.Pod) []*cause {
	f := Finding{Object: q.workloadOf(pod), Evidence: []string{about(pod, pod.Status.Reason, pod.Status.Message)}, Next: kubectl("describe", identify(pod))}
	disruption := condition.OfPod(pod, corev1.DisruptionTarget)
	switch {
	case pod.Status.Reason == "Evicted" && disruption.Status != corev1.ConditionTrue:
		f.Code, f.Cause = "Evicted", "The pod was evicted, because it used more local storage than its limit."
	case pod.Status.Reason == "Evicted":
		f.Code, f.Cause = "Evicted", "The pod was evicted, because its node ran short of a resource."
	case pod.Status.Reason == "DeadlineExceeded":
		f.Code, f.Cause = "DeadlineExceeded", "The pod was stopped, because it ran for longer than its activeDeadlineSeconds."
	case disruption.Status == corev1.ConditionTrue:
		f.Code, f.Cause = "Disrupted", "The pod was stopped by the cluster: "+disruption.Reason+"."
		f.Evidence = []string{about(pod, disruption.Message)}
	case containsAny(pod.Status.Message, "Pod was rejected"):
		f.Code, f.Cause = "RejectedByNode", "The node rejected the pod: "+pod.Status.Reason+"."
	default:
		if causes := q.containers(pod); causes != nil {
			return causes
		}
		return q.unknownCause(pod, "A pod has failed", f.Evidence...)
	}
	return q.certain(f)
}

// about returns a line of evidence from those parts that are not empty, such as a reason and a
// message. Without any it returns an empty line, which a report leaves out.
func about(o object, parts ...string) string {
	if parts = filter(parts, func(part string) bool { return part != "" }); len(parts) == 0 {
		return ""
	}
	return identify(o).String() + ": " + strings.Join(parts, ": ")
}

func isReady(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && condition.PodReady(pod)
}

func hasEnded(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

func containerStatuses(pod *corev1.Pod) []corev1.ContainerStatus {
	if len(pod.Status.InitContainerStatuses) == 0 {
		return pod.Status.ContainerStatuses
	}
	return slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses)
}

func containerSpecs(spec *corev1.PodSpec) []corev1.Container {
	if len(spec.InitContainers) == 0 {
		return spec.Containers
	}
	return slices.Concat(spec.InitContainers, spec.Containers)
}

// inStartupProbe reports whether a container is within the time that its startup probe gives it.
func inStartupProbe(pod *corev1.Pod) bool {
	return slices.ContainsFunc(containerStatuses(pod), func(s corev1.ContainerStatus) bool {
		return s.State.Running != nil && s.Started != nil && !*s.Started &&
			slices.ContainsFunc(containerSpecs(&pod.Spec), func(c corev1.Container) bool { return c.Name == s.Name && c.StartupProbe != nil })
	})
}
