package garbagecollector

import (
	"context"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/kube/informer"
)

// sharedWatch is informer.Watch for the metadata in an informer of the other controllers.
type sharedWatch func(ctx context.Context, changed func(old, new *metav1.PartialObjectMetadata)) (cache.InformerSynced, error)

// sharedWatches covers the resources that are many or change often. That saves a watch and a copy.
func sharedWatches(f informers.SharedInformerFactory) map[schema.GroupVersionResource]sharedWatch {
	return map[schema.GroupVersionResource]sharedWatch{
		corev1.SchemeGroupVersion.WithResource("pods"):                share[corev1.Pod](f.Core().V1().Pods().Informer()),
		corev1.SchemeGroupVersion.WithResource("nodes"):               share[corev1.Node](f.Core().V1().Nodes().Informer()),
		corev1.SchemeGroupVersion.WithResource("services"):            share[corev1.Service](f.Core().V1().Services().Informer()),
		appsv1.SchemeGroupVersion.WithResource("deployments"):         share[appsv1.Deployment](f.Apps().V1().Deployments().Informer()),
		appsv1.SchemeGroupVersion.WithResource("replicasets"):         share[appsv1.ReplicaSet](f.Apps().V1().ReplicaSets().Informer()),
		coordinationv1.SchemeGroupVersion.WithResource("leases"):      share[coordinationv1.Lease](f.Coordination().V1().Leases().Informer()),
		discoveryv1.SchemeGroupVersion.WithResource("endpointslices"): share[discoveryv1.EndpointSlice](f.Discovery().V1().EndpointSlices().Informer()),
	}
}

func share[T any](i cache.SharedInformer) sharedWatch {
	metadata := func(obj *T) *metav1.PartialObjectMetadata {
		if obj == nil {
			return nil
		}
		return meta.AsPartialObjectMetadata(any(obj).(metav1.Object))
	}
	return func(ctx context.Context, changed func(old, new *metav1.PartialObjectMetadata)) (cache.InformerSynced, error) {
		return informer.Watch(ctx, i, func(old, new *T) { changed(metadata(old), metadata(new)) })
	}
}
