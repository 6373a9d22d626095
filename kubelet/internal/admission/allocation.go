package admission

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
)

// Containers returns pointers to the containers that can have resources.
func Containers(pod *corev1.Pod) []*corev1.Container {
	var list []*corev1.Container
	for _, specs := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range specs {
			list = append(list, &specs[i])
		}
	}
	return list
}

// SameResources reports whether two versions of one pod have the same resources.
func SameResources(a, b *corev1.Pod) bool {
	return equality.Semantic.DeepEqual(a.Spec.Resources, b.Spec.Resources) &&
		slices.EqualFunc(Containers(a), Containers(b), func(x, y *corev1.Container) bool {
			return equality.Semantic.DeepEqual(x.Resources, y.Resources)
		})
}

// withResources returns a copy of pod with the resources of another version of it.
func withResources(pod, from *corev1.Pod) *corev1.Pod {
	pod = pod.DeepCopy()
	pod.Spec.Resources = from.Spec.Resources
	sources := Containers(from)
	for i, c := range Containers(pod) {
		c.Resources = sources[i].Resources
	}
	return pod
}

// reported returns a copy of pod with the resources that its status reports as applied. This is
// how an allocation survives a restart of the kubelet.
func reported(pod *corev1.Pod) *corev1.Pod {
	pod = pod.DeepCopy()
	statuses := slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses)
	for _, c := range Containers(pod) {
		if i := slices.IndexFunc(statuses, func(s corev1.ContainerStatus) bool { return s.Name == c.Name }); i >= 0 && statuses[i].Resources != nil {
			c.Resources = *statuses[i].Resources
		}
	}
	// The status also has the containers' totals, which are not part of the spec.
	if spec, status := pod.Spec.Resources, pod.Status.Resources; spec != nil && status != nil {
		for _, lists := range [][2]corev1.ResourceList{{spec.Requests, status.Requests}, {spec.Limits, status.Limits}} {
			for name := range lists[0] {
				if applied, ok := lists[1][name]; ok {
					lists[0][name] = applied
				} else if name == corev1.ResourceCPU || name == corev1.ResourceMemory {
					delete(lists[0], name)
				}
			}
		}
	}
	return pod
}
