package binder

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	volumes "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/controllers/reconcile"
)

func (c *Controller) reconcileVolume(ctx context.Context, volume *corev1.PersistentVolume) (err error) {
	ref := volume.Spec.ClaimRef
	if ref == nil && volume.Status.Phase == corev1.VolumeAvailable {
		c.enqueue(c.claims, inClass(volumes.GetPersistentVolumeClass(volume))) // one of them may want it
	}
	var claim *corev1.PersistentVolumeClaim
	if ref != nil {
		if claim = get[corev1.PersistentVolumeClaim](c.claims, claimOf(volume)); claim != nil && claim.UID != ref.UID {
			claim = nil
		}
	}
	switch plan := planVolume(volume, claim); {
	case plan.unbind:
		// The update queues the volume again, for its phase.
		if _, err = c.Client.CoreV1().PersistentVolumes().Update(ctx, unbound(volume), metav1.UpdateOptions{}); err != nil {
			err = fmt.Errorf("unbind the volume: %w", err)
		}
	case plan.phase != volume.Status.Phase:
		if claim == nil && plan.phase != corev1.VolumeAvailable {
			err = c.confirmGone(ctx, ref)
		}
		if err == nil {
			err = c.setVolumePhase(ctx, volume, plan)
		}
	}
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// confirmGone checks with the API server that a claim does not exist. The cache may not show a new
// one yet, and the provisioner deletes the data of a volume that is Released.
func (c *Controller) confirmGone(ctx context.Context, ref *corev1.ObjectReference) error {
	if ref.Namespace == "" || ref.Name == "" {
		return nil // no claim has such a name, and the client refuses to ask for it
	}
	switch live, err := c.Client.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{}); {
	case apierrors.IsNotFound(err):
	case err != nil:
		return fmt.Errorf("read claim %s/%s: %w", ref.Namespace, ref.Name, err)
	case live.UID == ref.UID:
		return reconcile.ErrStale
	}
	return nil
}

func (c *Controller) setVolumePhase(ctx context.Context, volume *corev1.PersistentVolume, plan volumePlan) error {
	if volume.Status.Phase == plan.phase {
		return nil
	}
	volume = volume.DeepCopy()
	volume.Status.Phase, volume.Status.Reason, volume.Status.Message = plan.phase, plan.failure.reason, plan.failure.message
	if _, err := c.Client.CoreV1().PersistentVolumes().UpdateStatus(ctx, volume, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("set the phase %s: %w", plan.phase, err)
	}
	c.record(volume, plan.failure)
	return nil
}
