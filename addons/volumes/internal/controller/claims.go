package controller

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
	storagehelpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const (
	// lastScheduled, on a PersistentVolume, is when its last scheduled backup was started.
	lastScheduled = volumeid.Driver + "/last-scheduled"
	// pollInterval is how often a claim is looked at that waits for a node to be lost, or for a backup.
	pollInterval = 5 * time.Second
	probeTimeout = 5 * time.Second
	// retryMoveAfter is the least time between two moves that the controller starts for one purpose.
	retryMoveAfter = 30 * time.Second
	// staleSlack covers the time until a dead node counts as not ready.
	staleSlack = 5 * time.Minute
)

// syncClaim starts what a claim's data source and policy ask for.
func (c *controller) syncClaim(ctx context.Context, k key) error {
	v := volume{claim: informer.Get[corev1.PersistentVolumeClaim](c.cachedClaims, k.Namespace, k.Name)}
	if v.claim == nil || v.claim.DeletionTimestamp != nil {
		return nil
	}
	v.class = informer.Get[storagev1.StorageClass](c.cachedClasses, "", storagehelpers.GetPersistentVolumeClaimClass(v.claim))
	if v.claim.Spec.VolumeName == "" {
		return c.warn(v, "ProvisioningFailed", c.populate(ctx, v))
	}
	if v.pv = informer.Get[corev1.PersistentVolume](c.cachedVolumes, "", v.claim.Spec.VolumeName); v.pv == nil {
		return nil
	}
	policy, err := v.policy()
	if unfit := v.checkBound(); unfit != nil {
		if policy.ScheduleGiven && policy.Schedule != nil || policy.StandbyEvery > 0 {
			return c.warn(v, "VolumeUnprotected", unfit)
		}
		return nil
	} else if err != nil {
		return c.warn(v, "VolumeUnprotected", transfer.Reject(err))
	}
	if v.pv.Annotations[volumeapi.RestoreIfLost] != "" {
		return c.warn(v, "RestoreFailed", c.restoreIfLost(ctx, v))
	}
	return errors.Join(
		c.warn(v, "BackupFailed", c.schedule(ctx, v, policy)),
		c.warn(v, "StandbyFailed", c.keepStandby(ctx, v, policy)),
		c.resumeIfOrphaned(ctx, v),
	)
}

// warn reports an error as an event of the claim, and returns it if a retry may help.
func (c *controller) warn(v volume, reason string, err error) error {
	if err != nil && !apierrors.IsConflict(err) && !errors.Is(err, context.Canceled) {
		c.events.Event(v.claim, corev1.EventTypeWarning, reason, err.Error())
	}
	if errors.Is(err, transfer.ErrRejected) {
		return nil
	}
	return err
}

// schedule starts one backup however many were missed, and none while the last one runs.
func (c *controller) schedule(ctx context.Context, v volume, p volumeapi.Policy) error {
	if p.Schedule == nil || !p.ScheduleGiven && (c.Target == nil || volumeapi.IsEphemeral(v.claim)) {
		return nil
	}
	last, err := time.Parse(time.RFC3339, v.pv.Annotations[lastScheduled])
	if err != nil {
		last = v.pv.CreationTimestamp.Time
	}
	due := p.Schedule.Next(last)
	if time.Until(due) > 0 && time.Until(last) < time.Hour { // Otherwise a clock was wrong.
		c.claims.AddAfter(cache.MetaObjectToName(v.claim), min(time.Until(due), time.Hour))
		return nil
	}
	backups, err := c.Backups.List(ctx, v.claim.Namespace)
	if err != nil {
		return err
	}
	next := &volumeapi.Backup{Spec: volumeapi.BackupSpec{Claim: v.claim.Name, Scheduled: true}}
	next.Namespace, next.Name = v.claim.Namespace, volumeapi.NameAfter(v.claim.Name, due.UTC().Format("20060102-150405"))
	running := false
	for _, b := range backups {
		if b.Spec == next.Spec && b.Status.Phase == volumeapi.Failed && b.Name != next.Name {
			err = errors.Join(err, c.Backups.Delete(ctx, b))
		}
		running = running || b.Spec == next.Spec && !b.Status.Phase.Final()
	}
	if err == nil && !running {
		err = ignoreExists(c.Backups.Create(ctx, next))
	}
	if err != nil {
		return err
	}
	pv := v.pv.DeepCopy()
	metav1.SetMetaDataAnnotation(&pv.ObjectMeta, lastScheduled, time.Now().UTC().Format(time.RFC3339))
	_, err = c.k.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{})
	return err
}

func (c *controller) keepStandby(ctx context.Context, v volume, p volumeapi.Policy) error {
	if p.StandbyEvery == 0 && (p.PromoteAfter > 0 || p.StandbyNode != "") {
		return rejectf("the claim has no standby copy: also give it the annotation %s/standby-every", volumeid.Driver)
	} else if p.StandbyEvery == 0 {
		return nil
	}
	s, err := c.Standbys.Get(ctx, v.claim.Namespace, v.claim.Name)
	if apierrors.IsNotFound(err) {
		s.Namespace, s.Name = v.claim.Namespace, v.claim.Name
		s.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "PersistentVolumeClaim", Name: v.claim.Name, UID: v.claim.UID}}
		err = c.Standbys.Create(ctx, s)
	}
	if err != nil || p.PromoteAfter == 0 {
		return err
	}
	c.claims.AddAfter(cache.MetaObjectToName(v.claim), pollInterval)
	node, err := c.k.CoreV1().Nodes().Get(ctx, v.node(), metav1.GetOptions{})
	if err != nil || condition.NodeReady(node) { // Whoever removes a node also decides about its volumes.
		return ignoreNotFound(err)
	}
	since := condition.OfNode(node, corev1.NodeReady).LastTransitionTime
	if since.IsZero() || time.Since(since.Time) < p.PromoteAfter {
		return nil
	} else if since.Sub(s.Status.Time.Time) > 2*refreshInterval(s, p)+staleSlack {
		return rejectf("node %s is lost, but the standby copy was not up to date: decide with `xebec volume promote -n %s %s`", node.Name, s.Namespace, s.Name)
	}
	return c.startMove(ctx, v, "promote", volumeapi.MoveSpec{Standby: true})
}

// populate gives a volume to a claim whose data source is a backup.
func (c *controller) populate(ctx context.Context, v volume) error {
	source := v.claim.Spec.DataSourceRef
	if source == nil || ptr.Deref(source.APIGroup, "") != volumeid.Driver || v.class == nil {
		return nil
	} else if source.Kind != volumeapi.BackupKind || ptr.Deref(source.Namespace, v.claim.Namespace) != v.claim.Namespace {
		return rejectf("the data source must be a %s in the claim's namespace", volumeapi.BackupKind)
	}
	node := v.claim.Annotations[storagehelpers.AnnSelectedNode]
	if node == "" && ptr.Deref(v.class.VolumeBindingMode, "") == storagev1.VolumeBindingWaitForFirstConsumer {
		return nil
	}
	c.claims.AddAfter(cache.MetaObjectToName(v.claim), pollInterval)
	if _, err := c.Backups.Get(ctx, v.claim.Namespace, source.Name); err != nil {
		return rejectMissing(err)
	}
	return c.startMove(ctx, v, "restore", volumeapi.MoveSpec{Backup: source.Name, Node: node})
}

// restoreIfLost acts only on certain knowledge: the node was removed, or says that it lacks the volume.
func (c *controller) restoreIfLost(ctx context.Context, v volume) error {
	c.claims.AddAfter(cache.MetaObjectToName(v.claim), pollInterval)
	_, err := c.k.CoreV1().Nodes().Get(ctx, v.node(), metav1.GetOptions{})
	if err == nil {
		err = c.drivers.Probe(ctx, volumeapi.HandleOf(v.pv), probeTimeout)
	}
	if err == nil {
		pv := v.pv.DeepCopy()
		delete(pv.Annotations, volumeapi.RestoreIfLost)
		_, err = c.k.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{})
		return err
	} else if !apierrors.IsNotFound(err) && !errors.Is(err, pool.ErrNotFound) {
		return nil
	}
	if err := c.checkNoStandby(ctx, v.claim); err != nil {
		return err
	}
	backups, err := c.Backups.List(ctx, v.claim.Namespace)
	if err != nil {
		return err
	}
	earlier := v.claim.Annotations[historyapi.RestoresClaim]
	newest := volumeapi.Newest(backups, func(b volumeapi.Stored) bool {
		return b.ClaimUID == v.claim.UID || earlier != "" && string(b.ClaimUID) == earlier
	})
	if newest == nil {
		return rejectf("the volume is lost, and has no completed VolumeBackup: look for one with `xebec volume list --target`")
	}
	return c.startMove(ctx, v, "restore", volumeapi.MoveSpec{Backup: newest.Name})
}

// startMove makes sure that there is a move which replaces this very volume, since v is from a cache.
func (c *controller) startMove(ctx context.Context, v volume, purpose string, spec volumeapi.MoveSpec) error {
	name := metav1.ObjectMeta{Namespace: v.claim.Namespace, Name: volumeapi.MoveName(v.claim, purpose, volumeapi.HandleOf(v.pv))}
	m, err := c.Moves.Get(ctx, name.Namespace, name.Name)
	switch {
	case apierrors.IsNotFound(err):
		if other, err := c.activeMove(ctx, v.claim.Namespace, v.claim.Name, ""); other != nil && other.Spec.Replaces() || err != nil {
			return err
		}
		spec.Claim, spec.Replace = v.claim.Name, new(volumeapi.HandleOf(v.pv))
		return ignoreExists(c.Moves.Create(ctx, &volumeapi.Move{ObjectMeta: name, Spec: spec}))
	case err != nil || m.Status.Phase != volumeapi.Failed:
		return err
	case time.Since(m.Status.Ended.Time) > retryMoveAfter+pauseFactor*m.Status.Ended.Sub(m.CreationTimestamp.Time):
		if err = c.Moves.Delete(ctx, m); err == nil && v.pv == nil { // The scheduler may find a better node.
			claim := v.claim.DeepCopy()
			delete(claim.Annotations, storagehelpers.AnnSelectedNode)
			_, err = c.k.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, claim, metav1.UpdateOptions{})
		}
	}
	return errors.Join(rejectf("%s", m.Status.Message), err)
}

// resumeIfOrphaned lets pods use a volume again after somebody has removed its move's finalizer.
func (c *controller) resumeIfOrphaned(ctx context.Context, v volume) error {
	name := v.pv.Annotations[volumeapi.StoppedFor]
	if name == "" {
		return nil
	}
	c.claims.AddAfter(cache.MetaObjectToName(v.claim), pollInterval)
	if m, err := c.Moves.Get(ctx, v.claim.Namespace, name); !apierrors.IsNotFound(err) && !m.Status.Phase.Final() {
		return err
	}
	return c.resume(ctx, v.pv.DeepCopy())
}
