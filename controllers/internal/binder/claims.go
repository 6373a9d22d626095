package binder

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"
	volumes "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
)

func (c *Controller) reconcileClaim(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	namespace, err := c.namespaceOf(ctx, claim)
	if err != nil {
		return err
	}
	state, plan := c.plan(claim, namespace)
	switch {
	case plan.volume != nil && plan.volume.Spec.ClaimRef == nil:
		return c.take(ctx, state, plan.volume)
	case plan.volume != nil:
		return c.bind(ctx, claim, plan.volume)
	case plan.class != "" || plan.provisioner != "":
		return c.requestVolume(ctx, claim, plan)
	case plan.phase == corev1.ClaimLost && claim.Status.Phase == corev1.ClaimLost:
		return nil
	case plan.phase == corev1.ClaimLost:
		if err := c.confirmLoss(ctx, state); err != nil {
			return err
		}
	default:
		c.loop.AddAfter(cache.MetaObjectToName(claim), remindAfter)
	}
	c.record(claim, plan.event)
	return c.setClaimPhase(ctx, claim, plan.phase, nil)
}

// plan reads the caches and plans the next step. If that binds a free volume, it marks it as taken.
func (c *Controller) plan(claim *corev1.PersistentVolumeClaim, namespace *corev1.Namespace) (claimState, claimPlan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := claimState{claim: claim, namespace: namespace}
	if claim.Spec.VolumeName != "" {
		s.named = get[corev1.PersistentVolume](c.volumes, key{Name: claim.Spec.VolumeName})
	} else {
		class := volumes.GetPersistentVolumeClaimClass(claim)
		s.free = slices.DeleteFunc(c.listVolumes(inClass(class)), func(v *corev1.PersistentVolume) bool { return c.taken[v] })
		s.reserved = c.listVolumes(refersTo(cache.MetaObjectToName(claim)))
		s.class, _ = c.classes.Get(class) // a cache fails only with NotFound
		all, _ := c.classes.List(labels.Everything())
		s.defaultClass = storageclass.Default(all)
		for _, consumer := range c.consumers.Of(claim.Namespace, claim.Name) {
			if consumer.Spec.NodeName == "" && pod.Active(consumer) {
				s.pendingPods = append(s.pendingPods, consumer.Name)
			}
		}
	}
	plan := planClaim(s)
	if plan.volume != nil && plan.volume.Spec.ClaimRef == nil {
		c.taken[plan.volume] = true
	}
	return s, plan
}

// take binds a free volume. After a failure it offers the volume to the claims that passed it over.
func (c *Controller) take(ctx context.Context, s claimState, volume *corev1.PersistentVolume) error {
	err := c.confirmClaim(ctx, s)
	if err == nil {
		err = c.bind(ctx, s.claim, volume)
	}
	if err == nil {
		return nil
	}
	c.mu.Lock()
	delete(c.taken, volume)
	c.mu.Unlock()
	// Not at once: claims that all fail would queue one another without a back-off.
	c.loop.AddAfter(cache.MetaObjectToName(volume), offerAfter)
	return err
}

// confirmClaim checks with the API server that a claim still needs a volume now. A volume that is
// bound to a deleted claim would be released unused, and one that is bound although its class waits
// for the first consumer may be on the wrong node.
func (c *Controller) confirmClaim(ctx context.Context, s claimState) error {
	live, err := c.Client.CoreV1().PersistentVolumeClaims(s.claim.Namespace).Get(ctx, s.claim.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && live.ResourceVersion != s.claim.ResourceVersion {
		return reconcile.ErrStale
	}
	if err != nil {
		return fmt.Errorf("read the claim: %w", err)
	}
	class := volumes.GetPersistentVolumeClaimClass(s.claim)
	if class == "" || s.class != nil || s.claim.Spec.VolumeName != "" {
		return nil
	}
	switch _, err := c.Client.StorageV1().StorageClasses().Get(ctx, class, metav1.GetOptions{}); {
	case err == nil:
		return reconcile.ErrStale
	case !apierrors.IsNotFound(err):
		return fmt.Errorf("read storage class %s: %w", class, err)
	}
	return nil
}

// confirmLoss checks with the API server that a claim's volume is as the cache shows it.
func (c *Controller) confirmLoss(ctx context.Context, s claimState) error {
	name := s.claim.Spec.VolumeName
	if name == "" {
		return nil
	}
	switch live, err := c.Client.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{}); {
	case apierrors.IsNotFound(err):
	case err != nil:
		return fmt.Errorf("read volume %s: %w", name, err)
	case s.named == nil || s.named.ResourceVersion != live.ResourceVersion:
		return reconcile.ErrStale
	}
	return nil
}

// bind takes those of the four steps in the package comment that are still missing.
func (c *Controller) bind(ctx context.Context, claim *corev1.PersistentVolumeClaim, cached *corev1.PersistentVolume) error {
	volume, changed, err := volumes.GetBindVolumeToClaim(cached, claim)
	if err == nil && changed {
		volume, err = c.Client.CoreV1().PersistentVolumes().Update(ctx, volume, metav1.UpdateOptions{})
	}
	if err == nil {
		err = c.setVolumePhase(ctx, volume, volumePlan{phase: corev1.VolumeBound})
	}
	if err != nil {
		return fmt.Errorf("bind volume %s: %w", cached.Name, err)
	}
	if !metav1.HasAnnotation(claim.ObjectMeta, volumes.AnnBindCompleted) {
		claim = claim.DeepCopy()
		metav1.SetMetaDataAnnotation(&claim.ObjectMeta, volumes.AnnBindCompleted, "yes")
		if claim.Spec.VolumeName == "" {
			claim.Spec.VolumeName = volume.Name
			claim.Annotations[volumes.AnnBoundByController] = "yes"
		}
		if claim, err = c.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, claim, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("bind the claim to %s: %w", volume.Name, err)
		}
	}
	return c.setClaimPhase(ctx, claim, corev1.ClaimBound, volume)
}

// requestVolume assigns the planned class or provisioner. The update queues the claim again.
func (c *Controller) requestVolume(ctx context.Context, cached *corev1.PersistentVolumeClaim, plan claimPlan) error {
	claim := cached.DeepCopy()
	if plan.class != "" {
		claim.Spec.StorageClassName = &plan.class
	} else {
		metav1.SetMetaDataAnnotation(&claim.ObjectMeta, volumes.AnnStorageProvisioner, plan.provisioner)
		claim.Annotations[volumes.AnnBetaStorageProvisioner] = plan.provisioner
	}
	_, err := c.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, claim, metav1.UpdateOptions{})
	if err == nil || apierrors.IsNotFound(err) {
		return nil
	}
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) { // by a quota for the class, for example
		c.record(cached, warning("ProvisioningFailed", "cannot request a volume: %v", err))
	}
	return fmt.Errorf("request a volume: %w", err)
}

func (c *Controller) setClaimPhase(ctx context.Context, claim *corev1.PersistentVolumeClaim, phase corev1.PersistentVolumeClaimPhase, volume *corev1.PersistentVolume) error {
	status := func(c *corev1.PersistentVolumeClaim) *corev1.PersistentVolumeClaimStatus { return &c.Status }
	return reconcile.Report(ctx, claim, claimStatus(claim, phase, volume), status, c.Client.CoreV1().PersistentVolumeClaims(claim.Namespace).UpdateStatus)
}
