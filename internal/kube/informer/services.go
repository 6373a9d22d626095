package informer

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
)

// IndexServices returns the lookup for the Services that select a pod.
func IndexServices(factory informers.SharedInformerFactory) BySelector[*corev1.Service] {
	return IndexSelectors(factory.Core().V1().Services().Informer(), func(service *corev1.Service) labels.Selector {
		if service.Spec.Selector == nil {
			return labels.Nothing()
		}
		return labels.SelectorFromValidatedSet(service.Spec.Selector)
	})
}
