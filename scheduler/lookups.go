package scheduler

import (
	"maps"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/informers"

	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/scheduler/framework"
)

// namespaceLabels returns the function for [framework.Snapshot.NamespaceLabels].
func namespaceLabels(factory informers.SharedInformerFactory) func(string) labels.Set {
	namespaces := factory.Core().V1().Namespaces().Lister()
	return func(name string) labels.Set {
		if namespace, err := namespaces.Get(name); err == nil {
			return namespace.Labels
		}
		return nil
	}
}

// workloadSelector returns the function for [framework.Snapshot.WorkloadSelector]. It combines the
// selectors of a pod's Services with that of its ReplicaSet, StatefulSet or ReplicationController.
func workloadSelector(factory informers.SharedInformerFactory) func(*framework.Pod) labels.Selector {
	services := informer.IndexServices(factory)
	replicationControllers := factory.Core().V1().ReplicationControllers().Lister()
	replicaSets := factory.Apps().V1().ReplicaSets().Lister()
	statefulSets := factory.Apps().V1().StatefulSets().Lister()

	ownerSelector := func(pod *framework.Pod) *metav1.LabelSelector {
		ref := metav1.GetControllerOfNoCopy(pod.Pod)
		if ref == nil {
			return nil
		}
		switch schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind) {
		case appsv1.SchemeGroupVersion.WithKind("ReplicaSet"):
			if owner, err := replicaSets.ReplicaSets(pod.Namespace).Get(ref.Name); err == nil && owner.UID == pod.Owner {
				return owner.Spec.Selector
			}
		case appsv1.SchemeGroupVersion.WithKind("StatefulSet"):
			if owner, err := statefulSets.StatefulSets(pod.Namespace).Get(ref.Name); err == nil && owner.UID == pod.Owner {
				return owner.Spec.Selector
			}
		case corev1.SchemeGroupVersion.WithKind("ReplicationController"):
			if owner, err := replicationControllers.ReplicationControllers(pod.Namespace).Get(ref.Name); err == nil && owner.UID == pod.Owner {
				return &metav1.LabelSelector{MatchLabels: owner.Spec.Selector}
			}
		}
		return nil
	}
	return func(pod *framework.Pod) labels.Selector {
		served := labels.Set{}
		for _, service := range services.Selecting(pod.Namespace, pod.Labels) {
			maps.Copy(served, service.Spec.Selector)
		}
		selector := labels.SelectorFromValidatedSet(served)
		if owned, err := metav1.LabelSelectorAsSelector(ownerSelector(pod)); err == nil {
			requirements, _ := owned.Requirements()
			selector = selector.Add(requirements...)
		}
		return selector
	}
}

// trim is the informers' transform. Of workloads the scheduler reads only the selectors, and their
// pod templates would fill most of the cache.
func trim(obj any) (any, error) {
	switch o := obj.(type) {
	case *appsv1.ReplicaSet:
		o.Spec.Template = corev1.PodTemplateSpec{}
	case *appsv1.StatefulSet:
		o.Spec.Template = corev1.PodTemplateSpec{}
	case *corev1.ReplicationController:
		o.Spec.Template = nil
	}
	return informer.Trim(obj)
}
