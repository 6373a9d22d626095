// Package podservices queues the Services whose endpoints a change of a pod may affect.
package podservices

import (
	"maps"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/tools/cache"
	"k8s.io/endpointslice/util"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

// Queue queues the Services that select a pod before or after a change. old is nil for an added pod,
// and new for a deleted one. A change that may take an endpoint away is never delayed.
func Queue(loop *reconcile.Loop[cache.ObjectName], services informer.BySelector[*corev1.Service], old, new *corev1.Pod) {
	for name := range affected(services, old, new) {
		if starting(old, new) {
			loop.AddPaced(name)
		} else {
			loop.Add(name)
		}
	}
}

// starting reports whether a pod only gets its address or becomes ready.
func starting(old, new *corev1.Pod) bool {
	return old != nil && new != nil && !pod.Ready(old) && pod.Active(new) && maps.Equal(old.Labels, new.Labels) &&
		(old.Status.PodIP == "" || old.Status.PodIP == new.Status.PodIP)
}

func affected(services informer.BySelector[*corev1.Service], old, new *corev1.Pod) sets.Set[cache.ObjectName] {
	if old != nil && new != nil && util.GetPodUpdateProjectionKey(old, new) == nil {
		return nil // Endpoints show nothing of what has changed.
	}
	names := sets.New[cache.ObjectName]()
	for _, p := range []*corev1.Pod{old, new} {
		if p == nil || p.Status.PodIP == "" && len(p.Status.PodIPs) == 0 { // it has no endpoint
			continue
		}
		for _, service := range services.Selecting(p.Namespace, p.Labels) {
			names.Insert(cache.MetaObjectToName(service))
		}
	}
	return names
}
