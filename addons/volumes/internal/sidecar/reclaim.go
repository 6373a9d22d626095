package sidecar

import (
	"context"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	storagehelpers "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// idOf reports false for a volume of another driver, and for a handle that is not valid.
func idOf(pv *corev1.PersistentVolume) (volumeid.ID, bool) {
	return volumeid.Parse(volumeapi.HandleOf(pv))
}

func (s *sidecar) reaches(id volumeid.ID) bool { return id.Node == s.Node || id.OnNFS() }

// deletesData reports whether the data is to be deleted when the volume is released.
func deletesData(pv *corev1.PersistentVolume) bool {
	return pv.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete &&
		pv.Annotations[storagehelpers.AnnDynamicallyProvisioned] == driver.Name
}

type reclaimStep int

const (
	keep reclaimStep = iota
	addFinalizer
	removeFinalizer
	deleteObject
	deleteData
)

// nextReclaimStep keeps a finalizer on the volumes whose data is to be deleted. Without it, deleting a
// PersistentVolume before its claim would leak the data.
//
// The object is marked as deleted before the data goes. That write fails if somebody has just changed
// the policy or the claim, and after it no claim can bind to the volume.
func nextReclaimStep(pv *corev1.PersistentVolume) reclaimStep {
	protected := slices.Contains(pv.Finalizers, storagehelpers.PVDeletionProtectionFinalizer)
	terminating := pv.DeletionTimestamp != nil
	released := pv.Status.Phase == corev1.VolumeReleased && pv.Spec.ClaimRef != nil && pv.Spec.ClaimRef.UID != ""
	switch {
	case !protected && deletesData(pv) && !terminating:
		return addFinalizer
	case !protected:
		return keep
	case !deletesData(pv), terminating && pv.Spec.ClaimRef == nil:
		return removeFinalizer
	case released && !terminating:
		return deleteObject
	case released:
		return deleteData
	}
	return keep
}

func (s *sidecar) volumeChanged(pv *corev1.PersistentVolume) {
	switch id, ours := idOf(pv); {
	case !ours || !s.reaches(id):
	case id.OnNFS() && nextReclaimStep(pv) == keep: // A local one may have to be forgotten by its pool.
	case id.OnNFS() && pv.Annotations[volumeid.CreatorAnnotation] != s.Node:
		s.volumes.AddAfter(pv.Name, standbyDelay())
	default:
		s.volumes.Add(pv.Name)
	}
}

func (s *sidecar) syncVolume(ctx context.Context, name string) error {
	volumes := s.k.CoreV1().PersistentVolumes()
	pv, err := volumes.Get(ctx, name, metav1.GetOptions{})
	if ignoreNotFound(err) != nil {
		return err
	}
	step := keep
	if id, ours := idOf(pv); ours && s.reaches(id) {
		step = nextReclaimStep(pv)
	}
	if step != deleteObject {
		defer s.Pool.Forget(name)
	}
	switch step {
	case keep:
		return nil
	case addFinalizer:
		pv.Finalizers = append(pv.Finalizers, storagehelpers.PVDeletionProtectionFinalizer)
	case deleteObject:
		return s.keepOrDelete(ctx, pv)
	case deleteData:
		if err := s.deleteVolume(ctx, pv); err != nil {
			return err
		}
		s.Logger.Info("volume deleted", "volume", name, "claim", pv.Spec.ClaimRef.Namespace+"/"+pv.Spec.ClaimRef.Name)
		s.Pool.Forget(name) // before its space is counted twice
		s.capacity.refresh()
		fallthrough
	case removeFinalizer:
		pv.Finalizers = slices.DeleteFunc(pv.Finalizers, func(f string) bool { return f == storagehelpers.PVDeletionProtectionFinalizer })
	}
	_, err = volumes.Update(ctx, pv, metav1.UpdateOptions{})
	return ignoreNotFound(err)
}

// deleteReleased marks a released volume as deleted, unless it has a claim again. The binder writes
// the reference to a restored claim before it changes the phase.
func (s *sidecar) deleteReleased(ctx context.Context, pv *corev1.PersistentVolume) error {
	if ref := pv.Spec.ClaimRef; ref.Namespace != "" && ref.Name != "" {
		claim, err := s.k.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
		if ignoreNotFound(err) != nil {
			return err
		} else if err == nil && claim.UID == ref.UID && claim.Spec.VolumeName == pv.Name {
			return reconcile.ErrStale
		}
	}
	return s.k.CoreV1().PersistentVolumes().Delete(ctx, pv.Name, metav1.DeleteOptions{
		Preconditions: &metav1.Preconditions{UID: &pv.UID, ResourceVersion: &pv.ResourceVersion},
	})
}

func (s *sidecar) deleteVolume(ctx context.Context, pv *corev1.PersistentVolume) error {
	_, err := s.Driver.DeleteVolume(ctx, &csi.DeleteVolumeRequest{
		VolumeId: pv.Spec.CSI.VolumeHandle, Secrets: map[string]string{driver.MountOptionsSecret: strings.Join(pv.Spec.MountOptions, ",")},
	})
	return s.warn(pv, "VolumeFailedDelete", err)
}
