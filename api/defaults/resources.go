package defaults

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"
)

// PodLevelResources defaults a pod's pod-level requests and limits from those of its containers. It
// runs once, on create, after admission can no longer add containers.
func PodLevelResources(pod *corev1.Pod) {
	r := pod.Spec.Resources
	if r == nil || len(r.Requests) == 0 && len(r.Limits) == 0 {
		return
	}
	requests := resourcehelper.AggregateContainerRequests(pod, resourcehelper.PodResourcesOptions{})
	limits := resourcehelper.AggregateContainerLimits(pod, resourcehelper.PodResourcesOptions{})

	// Huge pages cannot be overcommitted, so the pod's limit is that of its containers.
	for name, amount := range limits {
		if _, asked := r.Requests[name]; isHugePages(name) && !asked {
			setAmount(&r.Limits, name, amount)
		}
	}
	for name, amount := range requests {
		if resourcehelper.IsSupportedPodLevelResource(name) && !isHugePages(name) {
			setAmount(&r.Requests, name, amount)
		}
	}
	for name, amount := range r.Limits {
		if resourcehelper.IsSupportedPodLevelResource(name) {
			setAmount(&r.Requests, name, amount)
		}
	}
	for name, request := range r.Requests {
		if !resourcehelper.IsSupportedPodLevelResource(name) || !allLimited(&pod.Spec, name) {
			continue
		}
		if limit, ok := limits[name]; ok {
			if request.Cmp(limit) > 0 {
				limit = request
			}
			setAmount(&r.Limits, name, limit)
		}
	}
}

// setAmount is set for an entry of a resource list.
func setAmount(list *corev1.ResourceList, name corev1.ResourceName, amount resource.Quantity) {
	if _, ok := (*list)[name]; ok {
		return
	}
	if *list == nil {
		*list = corev1.ResourceList{}
	}
	(*list)[name] = amount.DeepCopy()
}

func isHugePages(name corev1.ResourceName) bool {
	return strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix)
}

func allLimited(spec *corev1.PodSpec, name corev1.ResourceName) bool {
	for c := range containers(spec) {
		if _, ok := c.Resources.Limits[name]; !ok {
			return false
		}
	}
	return true
}

// QOSClass returns a pod's quality of service class, which determines the order of eviction under
// node pressure. A Guaranteed pod has CPU and memory limits equal to its requests, and is evicted
// last. A BestEffort pod has neither. All others are Burstable.
func QOSClass(pod *corev1.Pod) corev1.PodQOSClass {
	if r := pod.Spec.Resources; r != nil && resourcehelper.IsPodLevelResourcesSet(pod) {
		return qosClass(r)
	}
	class := corev1.PodQOSClass("")
	for c := range containers(&pod.Spec) {
		switch of := qosClass(&c.Resources); {
		case class == "":
			class = of
		case class != of:
			return corev1.PodQOSBurstable
		}
	}
	set(&class, corev1.PodQOSBestEffort)
	return class
}

func qosClass(r *corev1.ResourceRequirements) corev1.PodQOSClass {
	class := corev1.PodQOSClass("")
	for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
		request, limit := r.Requests[name], r.Limits[name]
		of := corev1.PodQOSGuaranteed
		switch {
		case !request.Equal(limit):
			return corev1.PodQOSBurstable
		case request.IsZero():
			of = corev1.PodQOSBestEffort
		}
		if class != "" && class != of {
			return corev1.PodQOSBurstable
		}
		class = of
	}
	return class
}
