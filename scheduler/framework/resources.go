package framework

import (
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"
)

// Resources holds amounts as integers, because comparing quantities is too slow.
type Resources struct {
	MilliCPU  int64
	Memory    int64 // bytes
	Ephemeral int64 // bytes of local storage
	Pods      int64
	Others    map[corev1.ResourceName]int64 // huge pages and extended resources
}

// ResourcesOf converts a list.
func ResourcesOf(list corev1.ResourceList) Resources {
	var r Resources
	for name, quantity := range list {
		switch name {
		case corev1.ResourceCPU:
			r.MilliCPU = quantity.MilliValue()
		case corev1.ResourceMemory:
			r.Memory = quantity.Value()
		case corev1.ResourceEphemeralStorage:
			r.Ephemeral = quantity.Value()
		case corev1.ResourcePods:
			r.Pods = quantity.Value()
		default:
			if r.Others == nil {
				r.Others = map[corev1.ResourceName]int64{}
			}
			r.Others[name] = quantity.Value()
		}
	}
	return r
}

// add adds other, sign times.
func (r *Resources) add(other Resources, sign int64) {
	r.MilliCPU += sign * other.MilliCPU
	r.Memory += sign * other.Memory
	r.Ephemeral += sign * other.Ephemeral
	r.Pods += sign * other.Pods
	for name, amount := range other.Others {
		if r.Others == nil {
			r.Others = map[corev1.ResourceName]int64{}
		}
		r.Others[name] += sign * amount
	}
}

// For scoring, a container without requests counts with the default values of Kubernetes.
var defaultRequests = corev1.ResourceList{
	corev1.ResourceCPU:    resource.MustParse("100m"),
	corev1.ResourceMemory: resource.MustParse("200Mi"),
}

// requests returns the requests of pod, without and with default values for missing ones. They
// include overhead, and pod-level requests replace those of the containers. During a resize, the
// largest of the desired, the allocated and the actual value counts, unless the desired value is
// infeasible.
func requests(pod *corev1.Pod) (exact, defaulted Resources) {
	options := resourcehelper.PodResourcesOptions{UseStatusResources: reportsResources(pod), InPlacePodLevelResourcesVerticalScalingEnabled: true}
	list := resourcehelper.PodRequests(pod, options)
	exact = ResourcesOf(list)
	exact.Pods = 1
	if !options.UseStatusResources && !lacksRequests(pod.Spec.Containers) && !lacksRequests(pod.Spec.InitContainers) {
		return exact, exact
	}
	options.NonMissingContainerRequests = defaultRequests
	if resourcehelper.IsPodLevelRequestsSet(pod) {
		// The containers share the pod's requests, so one without its own needs no default.
		options.NonMissingContainerRequests = maps.Clone(defaultRequests)
		for name := range list {
			delete(options.NonMissingContainerRequests, name)
		}
	}
	defaulted = ResourcesOf(resourcehelper.PodRequests(pod, options))
	defaulted.Pods = 1
	return exact, defaulted
}

// reportsResources reports whether the status can affect the requests. Looking at it triples the
// cost of adding them up.
func reportsResources(pod *corev1.Pod) bool {
	status := &pod.Status
	return status.Resources != nil || resourcehelper.IsPodResizeInfeasible(pod) ||
		resizing(pod.Spec.Containers, status.ContainerStatuses) || resizing(pod.Spec.InitContainers, status.InitContainerStatuses)
}

// resizing reports whether a status has other requests than the spec of its container.
func resizing(containers []corev1.Container, statuses []corev1.ContainerStatus) bool {
	return slices.ContainsFunc(statuses, func(s corev1.ContainerStatus) bool {
		i := slices.IndexFunc(containers, func(c corev1.Container) bool { return c.Name == s.Name })
		differs := func(list corev1.ResourceList) bool {
			return list != nil && (i < 0 || !maps.EqualFunc(list, containers[i].Resources.Requests, resource.Quantity.Equal))
		}
		return differs(s.AllocatedResources) || s.Resources != nil && differs(s.Resources.Requests)
	})
}

func lacksRequests(containers []corev1.Container) bool {
	for i := range containers {
		for name := range defaultRequests {
			if _, ok := containers[i].Resources.Requests[name]; !ok {
				return true
			}
		}
	}
	return false
}
