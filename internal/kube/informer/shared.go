package informer

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// SharePods makes the factory's informer for pods read from source, whose objects others use too. The
// factory's transform is therefore not applied to them. Call it before that informer is first asked
// for. A nil source changes nothing.
func SharePods(factory informers.SharedInformerFactory, source cache.ListerWatcher) error {
	if source == nil {
		return nil
	}
	return factory.InformerFor(&corev1.Pod{}, func(kubernetes.Interface, time.Duration) cache.SharedIndexInformer {
		return cache.NewSharedIndexInformer(source, &corev1.Pod{}, 0, cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc})
	}).SetTransform(nil)
}
