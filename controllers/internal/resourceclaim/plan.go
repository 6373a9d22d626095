// Package resourceclaim manages the ResourceClaims of pods.
//
// For a pod that names a ResourceClaimTemplate, it creates a claim and records that in the pod's
// status. When a pod has ended, it removes the pod from the consumers of its claims, deallocates the
// claims that have no consumer left, and deletes those that were made for the pod. The allocation
// itself is the scheduler's work.
package resourceclaim

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/utils/ptr"

	podstate "github.com/xebec-io/xebec/controllers/pod"
)

// generatedName returns the name of the claim for an entry of spec.resourceClaims. It follows from
// the pod's UID, so a retry or the next leader cannot create a second claim.
func generatedName(pod *corev1.Pod, entry string) string {
	hash := sha256.Sum256([]byte(string(pod.UID) + "/" + entry))
	suffix := fmt.Sprintf("-%x", hash[:5])
	prefix := pod.Name + "-" + entry
	prefix = prefix[:min(len(prefix), validation.DNS1123LabelMaxLength-len(suffix))]
	return strings.TrimRight(prefix, ".-") + suffix
}

func newClaim(pod *corev1.Pod, entry string, template *resourcev1.ResourceClaimTemplate) *resourcev1.ResourceClaim {
	annotations := map[string]string{}
	maps.Copy(annotations, template.Spec.Annotations)
	annotations[resourcev1.PodResourceClaimAnnotation] = entry
	return &resourcev1.ResourceClaim{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: pod.Namespace, Name: generatedName(pod, entry), Labels: template.Spec.Labels, Annotations: annotations,
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID, Controller: ptr.To(true)}},
		},
		Spec: template.Spec.Spec,
	}
}

// done reports whether a pod will never use a device again.
func done(pod *corev1.Pod) bool {
	return podstate.Terminal(pod) || pod.DeletionTimestamp != nil && pod.Spec.NodeName == ""
}

// released returns the status of a claim without the consumers that are gone, and whether its
// finalizer can go. Only an allocation under the finalizer is the scheduler's, and so ours to end.
// One that was made ahead of any consumer stays until the claim is deleted.
func released(claim *resourcev1.ResourceClaim, gone sets.Set[types.UID]) (status resourcev1.ResourceClaimStatus, finalize bool) {
	status = claim.Status
	status.ReservedFor = slices.DeleteFunc(slices.Clone(status.ReservedFor), func(r resourcev1.ResourceClaimConsumerReference) bool { return gone.Has(r.UID) })
	if len(status.ReservedFor) == 0 && slices.Contains(claim.Finalizers, resourcev1.Finalizer) && (len(gone) > 0 || claim.DeletionTimestamp != nil) {
		return resourcev1.ResourceClaimStatus{}, true
	}
	return status, false
}
