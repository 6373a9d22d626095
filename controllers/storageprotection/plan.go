// Package storageprotection removes the protection finalizer from a deleted storage object once it
// is no longer in use: from a PersistentVolumeClaim when no scheduled pod uses it, from a
// PersistentVolume when it is not bound, and from a VolumeAttributesClass when no claim or volume
// refers to it.
package storageprotection

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// claimsOf returns the names of the claims that a pod protects from deletion.
func claimsOf(p *corev1.Pod) (names []string) {
	if p.Spec.NodeName == "" {
		return nil
	}
	// A pod that is deleted in the foreground waits for its own claims, so they cannot wait for it.
	stopped := p.DeletionTimestamp != nil && ptr.Deref(p.DeletionGracePeriodSeconds, 0) == 0
	for _, v := range p.Spec.Volumes {
		switch {
		case v.PersistentVolumeClaim != nil:
			names = append(names, v.PersistentVolumeClaim.ClaimName)
		case v.Ephemeral != nil && !stopped:
			names = append(names, p.Name+"-"+v.Name)
		}
	}
	return names
}

// classesOf returns the desired, current and target VolumeAttributesClasses of a claim.
func classesOf(c *corev1.PersistentVolumeClaim) []string {
	names := []string{ptr.Deref(c.Spec.VolumeAttributesClassName, ""), ptr.Deref(c.Status.CurrentVolumeAttributesClassName, "")}
	if change := c.Status.ModifyVolumeStatus; change != nil {
		names = append(names, change.TargetVolumeAttributesClassName)
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// waits reports whether an object is being deleted and has the finalizer.
func waits(o metav1.Object, finalizer string) bool {
	return o.GetDeletionTimestamp() != nil && slices.Contains(o.GetFinalizers(), finalizer)
}
