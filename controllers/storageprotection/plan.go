// Package storageprotection keeps the protection finalizer on storage objects, and removes it from
// a deleted one once that is no longer in use: from a PersistentVolumeClaim when no scheduled pod
// uses it, from a PersistentVolume when it is not bound, and from a VolumeAttributesClass when no
// claim or volume refers to it. It also maintains the condition Unused of bound claims.
package storageprotection

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/storage/ephemeral"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/controllers/pod"
)

// names reports whether a pod has a claim as an ordinary volume.
func names(p *corev1.Pod, claim *corev1.PersistentVolumeClaim) bool {
	return slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
		return v.PersistentVolumeClaim != nil && v.PersistentVolumeClaim.ClaimName == claim.Name
	})
}

// owns reports whether a claim was made for one of a pod's ephemeral volumes.
func owns(p *corev1.Pod, claim *corev1.PersistentVolumeClaim) bool {
	return metav1.IsControlledBy(claim, p) && slices.ContainsFunc(p.Spec.Volumes, func(v corev1.Volume) bool {
		return v.Ephemeral != nil && ephemeral.VolumeClaimName(p, &v) == claim.Name
	})
}

// protects reports whether a pod keeps a claim from being deleted.
func protects(p *corev1.Pod, claim *corev1.PersistentVolumeClaim) bool {
	// A pod that is deleted in the foreground waits for its own claims, so they cannot wait for it.
	stopped := p.DeletionTimestamp != nil && ptr.Deref(p.DeletionGracePeriodSeconds, 0) == 0
	return p.Spec.NodeName != "" && (names(p, claim) || !stopped && owns(p, claim))
}

// uses reports whether a pod, scheduled or not, counts against the condition Unused of a claim.
func uses(p *corev1.Pod, claim *corev1.PersistentVolumeClaim) bool {
	return !pod.Terminal(p) && (names(p, claim) || owns(p, claim))
}

// withUsage returns the status of a claim with the condition Unused.
func withUsage(claim *corev1.PersistentVolumeClaim, used bool, now metav1.Time) corev1.PersistentVolumeClaimStatus {
	want := corev1.PersistentVolumeClaimCondition{
		Type: corev1.PersistentVolumeClaimUnused, Status: corev1.ConditionTrue, LastTransitionTime: now,
		Reason: "NoPodsUsingPVC", Message: "no pod uses the claim",
	}
	if used {
		want.Status, want.Reason, want.Message = corev1.ConditionFalse, "PodUsingPVC", "a pod uses the claim"
	}
	status := claim.Status
	if slices.ContainsFunc(status.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool {
		return c.Type == want.Type && c.Status == want.Status
	}) {
		return status
	}
	others := slices.DeleteFunc(slices.Clone(status.Conditions), func(c corev1.PersistentVolumeClaimCondition) bool { return c.Type == want.Type })
	status.Conditions = append(others, want)
	return status
}
