// Package service finds the Services that select a pod, for the endpoint controllers.
package service

import (
	corev1 "k8s.io/api/core/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/endpointslice/util"
)

// Touched returns the Services whose endpoints a change of a pod may change: those that select it now, and when its labels changed, also those that did before.
// old is nil for a new pod, new for one that is gone.
func Touched(services corelisters.ServiceLister, old, new *corev1.Pod) []cache.ObjectName {
	// The library tells absence by interfaces that are nil, which nil pointers are not.
	var before, after any
	if old != nil {
		before = old
	}
	if new != nil {
		after = new
	}
	change := util.GetPodUpdateProjectionKey(before, after)
	if change == nil {
		return nil
	}
	keys, err := util.GetServicesToUpdate(services, change)
	if err != nil {
		return nil // a lister of a cache does not fail
	}
	names := make([]cache.ObjectName, 0, len(keys))
	for key := range keys {
		if namespace, name, err := cache.SplitMetaNamespaceKey(key); err == nil {
			names = append(names, cache.NewObjectName(namespace, name))
		}
	}
	return names
}

// Published reports whether the control plane publishes the service's endpoints. Without a selector they are the user's, and an external name has none.
func Published(service *corev1.Service) bool {
	return service.Spec.Selector != nil && service.Spec.Type != corev1.ServiceTypeExternalName
}
