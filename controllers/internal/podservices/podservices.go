// Package podservices finds the Services whose endpoints a change of a pod may affect.
package podservices

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/endpointslice/util"

	"github.com/xebec-io/xebec/internal/kube/informer"
)

// Affected returns the Services that select the pod before or after the change, some of them twice.
// old is nil for an added pod, and new for a deleted one.
func Affected(services informer.BySelector[*corev1.Service], old, new *corev1.Pod) (names []cache.ObjectName) {
	if old != nil && new != nil && util.GetPodUpdateProjectionKey(old, new) == nil {
		return nil // Endpoints show nothing of what has changed.
	}
	for _, pod := range []*corev1.Pod{old, new} {
		if pod == nil || pod.Status.PodIP == "" && len(pod.Status.PodIPs) == 0 { // it has no endpoint
			continue
		}
		for _, service := range services.Selecting(pod.Namespace, pod.Labels) {
			names = append(names, cache.MetaObjectToName(service))
		}
	}
	return names
}
