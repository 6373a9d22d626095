package admission

import (
	"cmp"
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/protection"
)

// protectStorage adds the finalizer that blocks deletion of a storage object while it is in use.
func protectStorage(_ context.Context, a *Attributes, _ Cluster) error {
	var finalizer string
	switch a.Object.(type) {
	case *corev1.PersistentVolumeClaim:
		finalizer = protection.Claim
	case *corev1.PersistentVolume:
		finalizer = protection.Volume
	case *storagev1.VolumeAttributesClass:
		finalizer = protection.Class
	default:
		return nil
	}
	if list := a.Object.GetFinalizers(); !slices.Contains(list, finalizer) {
		a.Object.SetFinalizers(append(list, finalizer))
	}
	return nil
}

// checkExpansion allows a claim to grow only if its StorageClass allows volume expansion.
// Validation has already checked that the claim is bound.
func checkExpansion(ctx context.Context, a *Attributes, cluster Cluster) error {
	claim, old := a.Object.(*corev1.PersistentVolumeClaim), a.Old.(*corev1.PersistentVolumeClaim)
	if claim.Spec.Resources.Requests.Storage().Cmp(*old.Spec.Resources.Requests.Storage()) <= 0 {
		return nil
	}
	if name := cmp.Or(old.Annotations[corev1.BetaStorageClassAnnotation], ptr.Deref(old.Spec.StorageClassName, "")); name != "" {
		found, err := cluster.Get(ctx, storagev1.Resource("storageclasses"), "", name)
		if class, ok := found.(*storagev1.StorageClass); err != nil || ok && ptr.Deref(class.AllowVolumeExpansion, false) {
			return err
		}
	}
	return forbidden(a, "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize")
}
