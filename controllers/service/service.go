// Package service finds the Services that select a pod, for the endpoint controllers.
package service

import (
	corev1 "k8s.io/api/core/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/endpointslice/util"
)

// Touched returns the Services that a change of a pod may affect: those that select it now and, if
// its labels changed, those that did before. old is nil for an added pod, new for a deleted one.
//
// Deprecated: It scans the namespace. The controllers use an index instead.
func Touched(services corelisters.ServiceLister, old, new *corev1.Pod) []cache.ObjectName {
	// The library expects a nil interface, which a nil pointer is not.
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
		return nil // a lister does not fail
	}
	names := make([]cache.ObjectName, 0, len(keys))
	for key := range keys {
		if namespace, name, err := cache.SplitMetaNamespaceKey(key); err == nil {
			names = append(names, cache.NewObjectName(namespace, name))
		}
	}
	return names
}

// Published reports whether the control plane manages the Service's endpoints. It does not for a
// Service without a selector or of type ExternalName.
func Published(service *corev1.Service) bool {
	return service.Spec.Selector != nil && service.Spec.Type != corev1.ServiceTypeExternalName
}
