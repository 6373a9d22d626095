package binder

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	volumes "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"
)

// bestReserved returns a volume that refers to the claim and suits it, or nil. One whose binding
// has begun comes first.
func bestReserved(claim *corev1.PersistentVolumeClaim, reserved []*corev1.PersistentVolume) *corev1.PersistentVolume {
	return best(claim, reserved, func(a, b *corev1.PersistentVolume) int { return cmp.Compare(b.Spec.ClaimRef.UID, a.Spec.ClaimRef.UID) })
}

// bestFree returns the free volume that wastes least, or nil: that with the fewest access modes,
// and then the smallest.
func bestFree(claim *corev1.PersistentVolumeClaim, free []*corev1.PersistentVolume) *corev1.PersistentVolume {
	return best(claim, free, func(a, b *corev1.PersistentVolume) int {
		return cmp.Or(cmp.Compare(len(a.Spec.AccessModes), len(b.Spec.AccessModes)), a.Spec.Capacity.Storage().Cmp(*b.Spec.Capacity.Storage()))
	})
}

func best(claim *corev1.PersistentVolumeClaim, candidates []*corev1.PersistentVolume, compare func(a, b *corev1.PersistentVolume) int) (found *corev1.PersistentVolume) {
	for _, volume := range candidates {
		if (found == nil || cmp.Or(compare(volume, found), cmp.Compare(volume.Name, found.Name)) < 0) && matches(volume, claim) {
			found = volume
		}
	}
	return found
}

// matches applies the rules that the scheduler also uses. A claim with an invalid selector, which
// validation rejects, matches nothing.
func matches(volume *corev1.PersistentVolume, claim *corev1.PersistentVolumeClaim) bool {
	found, _ := volumes.FindMatchingVolume(claim, []*corev1.PersistentVolume{volume}, nil, nil, false, true)
	return found != nil && volumes.CheckAccessModes(claim, volume)
}

// mismatch returns why a volume does not suit a claim that names it, or "".
func mismatch(volume *corev1.PersistentVolume, claim *corev1.PersistentVolumeClaim) string {
	switch {
	case volume.DeletionTimestamp != nil:
		return "volume is being deleted"
	case volume.Spec.Capacity.Storage().Cmp(*claim.Spec.Resources.Requests.Storage()) < 0:
		return "volume is too small"
	case volumes.CheckVolumeModeMismatches(&claim.Spec, &volume.Spec):
		return "incompatible volumeMode"
	case !volumes.CheckAccessModes(claim, volume):
		return "incompatible accessMode"
	case ptr.Deref(volume.Spec.VolumeAttributesClassName, "") != ptr.Deref(claim.Spec.VolumeAttributesClassName, ""):
		return "volumeAttributesClassName does not match"
	case volumes.GetPersistentVolumeClass(volume) != volumes.GetPersistentVolumeClaimClass(claim):
		return "storageClassName does not match"
	}
	return ""
}

// explain says why none of the free volumes of its class matches a claim.
func explain(claim *corev1.PersistentVolumeClaim, free []*corev1.PersistentVolume) string {
	counts := map[string]int{}
	for _, volume := range free {
		if volume.Status.Phase == corev1.VolumeAvailable {
			counts[cmp.Or(mismatch(volume, claim), "selector does not match")]++
		}
	}
	if len(counts) == 0 {
		return "no volume with the same storageClassName is available"
	}
	var reasons []string
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		reasons = append(reasons, fmt.Sprintf("%d: %s", counts[reason], reason))
	}
	return "of the available volumes, " + strings.Join(reasons, ", ")
}
