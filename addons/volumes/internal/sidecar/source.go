package sidecar

import (
	"context"
	"fmt"

	"github.com/container-storage-interface/spec/lib/go/csi"
	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// allowModeChange is the annotation by which an administrator lets a snapshot be restored in another
// volume mode. Without it, a user could make the kernel mount a file system of their own making.
const allowModeChange = "snapshot.storage.kubernetes.io/allow-volume-mode-change"

func isClone(source *corev1.TypedObjectReference) bool {
	return source != nil && source.Kind == "PersistentVolumeClaim" && ptr.Deref(source.APIGroup, "") == ""
}

func isRestore(source *corev1.TypedObjectReference) bool {
	return source != nil && source.Kind == "VolumeSnapshot" && ptr.Deref(source.APIGroup, "") == snapshotv1.GroupName
}

// hasPopulator reports whether the data source is of a kind that another controller provides.
func hasPopulator(claim *corev1.PersistentVolumeClaim) bool {
	source := claim.Spec.DataSourceRef
	return source != nil && !isClone(source) && !isRestore(source)
}

// resolveSource returns the data source of a claim, if it has one, and the node that holds it.
func (s *sidecar) resolveSource(ctx context.Context, claim *corev1.PersistentVolumeClaim) (*csi.VolumeContentSource, string, error) {
	ref := claim.Spec.DataSourceRef
	if ref == nil {
		return nil, "", nil
	}
	var handle string
	var err error
	source := &csi.VolumeContentSource{}
	switch {
	case ptr.Deref(ref.Namespace, claim.Namespace) != claim.Namespace:
		err = fmt.Errorf("it must be in the claim's namespace, %s", claim.Namespace)
	case isClone(ref):
		handle, err = s.cloneHandle(ctx, claim, ref.Name)
		source.Type = &csi.VolumeContentSource_Volume{Volume: &csi.VolumeContentSource_VolumeSource{VolumeId: handle}}
	default:
		handle, err = s.snapshotHandle(ctx, claim, ref.Name)
		source.Type = &csi.VolumeContentSource_Snapshot{Snapshot: &csi.VolumeContentSource_SnapshotSource{SnapshotId: handle}}
	}
	if err != nil {
		return nil, "", fmt.Errorf("data source %s %s: %w", ref.Kind, ref.Name, err)
	}
	id, _ := volumeid.Parse(handle) // The driver rejects a bad handle.
	return source, id.Node, nil
}

func (s *sidecar) cloneHandle(ctx context.Context, claim *corev1.PersistentVolumeClaim, name string) (string, error) {
	source, err := s.k.CoreV1().PersistentVolumeClaims(claim.Namespace).Get(ctx, name, metav1.GetOptions{})
	switch {
	case err != nil:
		return "", err
	case source.Status.Phase != corev1.ClaimBound:
		return "", fmt.Errorf("it is %s, and can be cloned once it is bound", source.Status.Phase)
	case modeOf(source) != modeOf(claim):
		return "", fmt.Errorf("it has volumeMode %s: give the clone the same", modeOf(source))
	}
	pv, err := s.boundVolume(ctx, source)
	if err != nil {
		return "", err
	} else if pv == nil {
		return "", fmt.Errorf("its volume %s is not one of %s: use the class of the source", source.Spec.VolumeName, driver.Name)
	}
	return pv.Spec.CSI.VolumeHandle, nil
}

// boundVolume returns the volume of a claim, or nil if it is another claim's or another driver's.
func (s *sidecar) boundVolume(ctx context.Context, claim *corev1.PersistentVolumeClaim) (*corev1.PersistentVolume, error) {
	pv, err := s.k.CoreV1().PersistentVolumes().Get(ctx, claim.Spec.VolumeName, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	if _, ours := idOf(pv); !ours || pv.Spec.ClaimRef == nil || pv.Spec.ClaimRef.UID != claim.UID {
		return nil, nil
	}
	return pv, nil
}

func (s *sidecar) snapshotHandle(ctx context.Context, claim *corev1.PersistentVolumeClaim, name string) (string, error) {
	snapshot, err := s.snapshots.VolumeSnapshots(claim.Namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return "", err
	}
	status := ptr.Deref(snapshot.Status, snapshotv1.VolumeSnapshotStatus{})
	if !ptr.Deref(status.ReadyToUse, false) || status.BoundVolumeSnapshotContentName == nil {
		return "", fmt.Errorf("it is not ready to use; `kubectl describe volumesnapshot %s` says why", name)
	}
	content, err := s.snapshots.VolumeSnapshotContents().Get(ctx, *status.BoundVolumeSnapshotContentName, metav1.GetOptions{})
	switch {
	case err != nil:
		return "", err
	case content.Spec.VolumeSnapshotRef.UID != snapshot.UID || content.Status == nil || content.Status.SnapshotHandle == nil:
		return "", fmt.Errorf("it is not bound to its content %s", content.Name)
	case content.Spec.Driver != driver.Name:
		return "", fmt.Errorf("it was made by the driver %s: use a class of that driver", content.Spec.Driver)
	case ptr.Deref(content.Spec.SourceVolumeMode, modeOf(claim)) != modeOf(claim) && content.Annotations[allowModeChange] != "true":
		return "", fmt.Errorf("it is of a volume with volumeMode %s: use the same, or annotate content %s with %s=true",
			*content.Spec.SourceVolumeMode, content.Name, allowModeChange)
	}
	return *content.Status.SnapshotHandle, nil
}
