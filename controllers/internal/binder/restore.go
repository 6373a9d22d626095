package binder

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	volumes "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// restores reports whether a claim asks for the volume of a deleted claim, as `xebec undo` does.
func restores(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Annotations[historyapi.RestoresClaim] != "" && !metav1.HasAnnotation(claim.ObjectMeta, volumes.AnnBindCompleted)
}

// namespaceOf returns the namespace of a claim that restores another, and otherwise nil. A cache
// could still show an earlier namespace of that name.
func (c *Controller) namespaceOf(ctx context.Context, claim *corev1.PersistentVolumeClaim) (*corev1.Namespace, error) {
	if !restores(claim) {
		return nil, nil
	}
	namespace, err := c.Client.CoreV1().Namespaces().Get(ctx, claim.Namespace, metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("read namespace %s: %w", claim.Namespace, err)
	}
	return namespace, nil
}

// planRestore handles a restoring claim whose volume refers to another claim. Any tenant can write
// the annotation, so it gives no more than the deleted claim had.
//
// One write replaces the old UID with the new one. If it were stored without a UID in between, any
// claim of that name could take the volume unchecked.
func planRestore(s claimState) claimPlan {
	claim, volume, why := s.claim, s.named, ""
	switch ref := volume.Spec.ClaimRef; {
	case ref.Namespace != claim.Namespace || ref.Name != claim.Name || string(ref.UID) != claim.Annotations[historyapi.RestoresClaim],
		volume.Name == volumeapi.ReleasedName(&metav1.ObjectMeta{UID: ref.UID}): // That is the UID of a move.
		why = "it does not belong to the claim in the annotation " + historyapi.RestoresClaim
	case volume.Status.Phase != corev1.VolumeReleased:
		return pending(normal("FailedBinding", "waiting for volume %q to be released: it is %s", volume.Name, volume.Status.Phase))
	case volume.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete && volumeapi.HandleOf(volume) == "":
		why = "its provisioner is deleting it" // Other provisioners delete the data before the object.
	case !s.namespace.CreationTimestamp.Before(volume.Status.LastPhaseTransitionTime):
		// No warning: an administrator's undo passes through this state.
		return pending(normal("FailedBinding", "volume %q was released before this namespace was created, so an administrator has to remove its spec.claimRef.uid", volume.Name))
	case exceedsRequest(volume, claim):
		why = fmt.Sprintf("it has %s, so the claim has to request as much", volume.Spec.Capacity.Storage())
	default:
		why = mismatch(volume, claim)
	}
	if why != "" {
		return pending(warning("FailedBinding", "cannot restore volume %q: %s", volume.Name, why))
	}
	volume = volume.DeepCopy()
	volume.Spec.ClaimRef.UID = ""
	return bindTo(volume)
}

// exceedsRequest reports whether a provisioned volume is larger than rounding explains. Quota counts
// only the request.
func exceedsRequest(volume *corev1.PersistentVolume, claim *corev1.PersistentVolumeClaim) bool {
	var unit, minimum int64 = 1 << 30, 0
	if volumeapi.HandleOf(volume) != "" {
		unit, minimum = 1<<20, 300<<20 // the smallest XFS
	}
	size := volume.Spec.Capacity.Storage().Value()
	return metav1.HasAnnotation(volume.ObjectMeta, volumes.AnnDynamicallyProvisioned) &&
		size > minimum && claim.Spec.Resources.Requests.Storage().CmpInt64(size-unit) <= 0
}
