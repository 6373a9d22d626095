// Package protection defines the finalizers that block the deletion of storage objects while they
// are in use. Admission adds them, and a controller removes them.
package protection

// The finalizers of a PersistentVolumeClaim, a PersistentVolume and a VolumeAttributesClass.
const (
	Claim  = "kubernetes.io/pvc-protection"
	Volume = "kubernetes.io/pv-protection"
	Class  = "kubernetes.io/vac-protection"
)
