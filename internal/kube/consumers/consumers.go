// Package consumers finds the pods that refer to a PersistentVolumeClaim.
package consumers

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/component-helpers/storage/ephemeral"

	"github.com/xebec-io/xebec/internal/kube/informer"
)

const byClaim = "persistentvolumeclaim"

// Claims returns the names of the claims behind a pod's volumes, the ephemeral ones included.
func Claims(pod *corev1.Pod) (names []string) {
	for i := range pod.Spec.Volumes {
		switch v := &pod.Spec.Volumes[i]; {
		case v.PersistentVolumeClaim != nil:
			names = append(names, v.PersistentVolumeClaim.ClaimName)
		case v.Ephemeral != nil:
			names = append(names, ephemeral.VolumeClaimName(pod, v))
		}
	}
	return names
}

// Index finds pods in an informer's cache by their [Claims].
type Index struct{ pods cache.Indexer }

// NewIndex adds the index to a pod informer, unless that has it already.
func NewIndex(pods cache.SharedIndexInformer) (Index, error) {
	return Index{pods.GetIndexer()}, informer.AddIndex(pods, byClaim, func(pod *corev1.Pod) (keys []string) {
		for _, name := range Claims(pod) {
			keys = append(keys, pod.Namespace+"/"+name)
		}
		return keys
	})
}

// Of returns the pods that refer to a claim, in no order.
func (i Index) Of(namespace, claim string) []*corev1.Pod {
	return informer.ByIndex[corev1.Pod](i.pods, byClaim, namespace+"/"+claim)
}
