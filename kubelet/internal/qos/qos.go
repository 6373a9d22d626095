// Package qos answers how important a pod is to its node: its QoS class, whether it is critical,
// and what follows for its containers: their OOM scores and exclusive CPUs.
package qos

import (
	"math"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/xebec-io/xebec/api/defaults"
)

const (
	criticalPriority = 2_000_000_000 // of the class system-cluster-critical

	guaranteedScore = -997
	bestEffortScore = 1000
)

// Class returns the pod's QoS class, which never changes.
func Class(pod *corev1.Pod) corev1.PodQOSClass {
	if pod.Status.QOSClass != "" {
		return pod.Status.QOSClass
	}
	return defaults.QOSClass(pod)
}

// Priority returns the pod's priority.
func Priority(pod *corev1.Pod) int32 {
	if pod.Spec.Priority == nil {
		return 0
	}
	return *pod.Spec.Priority
}

// Static reports whether the pod comes from a file on the node.
func Static(pod *corev1.Pod) bool {
	// The API server gives every pod a resourceVersion, so its users cannot pose as a file.
	return pod.ResourceVersion == "" && pod.Annotations["kubernetes.io/config.source"] == "file"
}

// Critical reports whether the node needs the pod. A critical pod is never evicted, and preempts
// other pods if it does not fit.
func Critical(pod *corev1.Pod) bool { return Static(pod) || Priority(pod) >= criticalPriority }

// Requests returns the pod's total requests, including pod-level resources and overhead.
func Requests(pod *corev1.Pod) corev1.ResourceList {
	return resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{})
}

// ExclusiveCPUs returns how many CPUs the static policy gives to a container alone: its request, if
// that is a whole number and the pod is Guaranteed. As upstream, pod-level resources rule them out.
func ExclusiveCPUs(pod *corev1.Pod, c *corev1.Container) int {
	request := c.Resources.Requests.Cpu()
	if Class(pod) != corev1.PodQOSGuaranteed || resourcehelper.IsPodLevelResourcesSet(pod) || request.CmpInt64(request.Value()) != 0 {
		return 0
	}
	return int(request.Value())
}

// OOMScore returns a container's oom_score_adj on a node with the given memory. The OOM killer picks
// BestEffort pods first, then Burstable containers with small memory requests, and Guaranteed and
// node-critical pods last.
func OOMScore(pod *corev1.Pod, c *corev1.Container, nodeMemory int64) int64 {
	switch class := Class(pod); {
	case class == corev1.PodQOSGuaranteed, Critical(pod) && pod.Spec.PriorityClassName == "system-node-critical":
		return guaranteedScore
	case class == corev1.PodQOSBestEffort:
		return bestEffortScore
	}
	request := c.Resources.Requests.Memory().Value()
	if c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways &&
		slices.ContainsFunc(pod.Spec.InitContainers, func(i corev1.Container) bool { return i.Name == c.Name }) {
		// A sidecar is not killed before all the containers that it serves.
		least := int64(math.MaxInt64)
		for i := range pod.Spec.Containers {
			least = min(least, pod.Spec.Containers[i].Resources.Requests.Memory().Value())
		}
		request = max(request, least)
	}
	if r := pod.Spec.Resources; r != nil && !r.Requests.Memory().IsZero() {
		// The containers share equally what the pod requests beyond their own requests.
		own := resourcehelper.AggregateContainerRequests(pod, resourcehelper.PodResourcesOptions{})
		request += (r.Requests.Memory().Value() - own.Memory().Value()) / int64(len(pod.Spec.Containers)+len(pod.Spec.InitContainers))
	}
	return min(max(1000-1000*min(request, nodeMemory)/max(nodeMemory, 1), 1000+guaranteedScore), bestEffortScore-1)
}
