// Package protection names the finalizers that keep storage while it is in use. Admission puts them on, a controller
// takes them off.
package protection

// The finalizers of a PersistentVolumeClaim, a PersistentVolume and a VolumeAttributesClass.
const (
	Claim  = "kubernetes.io/pvc-protection"
	Volume = "kubernetes.io/pv-protection"
	Class  = "kubernetes.io/vac-protection"
)
