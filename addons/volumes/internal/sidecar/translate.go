package sidecar

import (
	"errors"
	"fmt"
	"maps"
	"math"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	storagehelpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// filesystemParameter is the standard parameter of a class for the type of file system.
const filesystemParameter = "csi.storage.k8s.io/fstype"

var accessModes = map[corev1.PersistentVolumeAccessMode]csi.VolumeCapability_AccessMode_Mode{
	corev1.ReadWriteOnce:    csi.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER,
	corev1.ReadWriteOncePod: csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER,
	corev1.ReadOnlyMany:     csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY,
	corev1.ReadWriteMany:    csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER,
}

// VolumeName returns the name of the volume that is made for a claim.
func VolumeName(claim types.UID) string { return "pvc-" + string(claim) }

func modeOf(claim *corev1.PersistentVolumeClaim) corev1.PersistentVolumeMode {
	return ptr.Deref(claim.Spec.VolumeMode, corev1.PersistentVolumeFilesystem)
}

// bytesOf saturates, where Quantity.Value would overflow.
func bytesOf(q *resource.Quantity) int64 {
	if q.CmpInt64(math.MaxInt64) >= 0 {
		return math.MaxInt64
	}
	return q.Value()
}

// CreateRequest translates a claim, apart from its data source.
func CreateRequest(claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) (*csi.CreateVolumeRequest, error) {
	if claim.Spec.Selector != nil {
		return nil, errors.New("a claim with a selector binds only to an existing PersistentVolume: create one that matches, or remove the selector")
	}
	if name := ptr.Deref(claim.Spec.VolumeAttributesClassName, ""); name != "" {
		return nil, fmt.Errorf("%s has no volume attributes: remove volumeAttributesClassName %q", driver.Name, name)
	}
	r := &csi.CreateVolumeRequest{
		Name: VolumeName(claim.UID),
		CapacityRange: &csi.CapacityRange{
			RequiredBytes: bytesOf(claim.Spec.Resources.Requests.Storage()), LimitBytes: bytesOf(claim.Spec.Resources.Limits.Storage()),
		},
		Parameters: map[string]string{driver.ClaimNameParameter: claim.Name, driver.ClaimNamespaceParameter: claim.Namespace},
	}
	maps.Copy(r.Parameters, class.Parameters)
	delete(r.Parameters, filesystemParameter)
	for _, mode := range claim.Spec.AccessModes {
		c := &csi.VolumeCapability{AccessMode: &csi.VolumeCapability_AccessMode{Mode: accessModes[mode]}}
		if modeOf(claim) == corev1.PersistentVolumeBlock {
			c.AccessType = &csi.VolumeCapability_Block{Block: &csi.VolumeCapability_BlockVolume{}}
		} else {
			c.AccessType = &csi.VolumeCapability_Mount{
				Mount: &csi.VolumeCapability_MountVolume{FsType: class.Parameters[filesystemParameter], MountFlags: class.MountOptions},
			}
		}
		r.VolumeCapabilities = append(r.VolumeCapabilities, c)
	}
	return r, nil
}

// NewVolume returns the PersistentVolume for a volume that node has created.
func NewVolume(claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass, v *csi.Volume, node string) *corev1.PersistentVolume {
	pv := &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{
			Name:        VolumeName(claim.UID),
			Annotations: map[string]string{storagehelpers.AnnDynamicallyProvisioned: driver.Name, volumeid.CreatorAnnotation: node},
		},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:               corev1.ResourceList{corev1.ResourceStorage: *resource.NewQuantity(v.CapacityBytes, resource.BinarySI)},
			PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{Driver: driver.Name, VolumeHandle: v.VolumeId}},
			AccessModes:            claim.Spec.AccessModes,
			VolumeMode:             claim.Spec.VolumeMode,
			ClaimRef: &corev1.ObjectReference{
				APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID, ResourceVersion: claim.ResourceVersion,
			},
			StorageClassName:              class.Name,
			MountOptions:                  class.MountOptions,
			PersistentVolumeReclaimPolicy: ptr.Deref(class.ReclaimPolicy, corev1.PersistentVolumeReclaimDelete),
		},
	}
	if modeOf(claim) == corev1.PersistentVolumeFilesystem {
		pv.Spec.CSI.FSType = class.Parameters[filesystemParameter]
	}
	if deletesData(pv) {
		pv.Finalizers = []string{storagehelpers.PVDeletionProtectionFinalizer}
	}
	if len(v.AccessibleTopology) > 0 {
		pv.Spec.NodeAffinity = NodeAffinity(node)
	}
	return pv
}

// NodeAffinity returns that of a local volume.
func NodeAffinity(node string) *corev1.VolumeNodeAffinity {
	here := corev1.NodeSelectorRequirement{Key: driver.TopologyKey, Operator: corev1.NodeSelectorOpIn, Values: []string{node}}
	return &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{
		NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchExpressions: []corev1.NodeSelectorRequirement{here}}},
	}}
}
