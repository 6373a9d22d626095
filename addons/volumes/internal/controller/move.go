package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// keepMoves is how long a finished move can be looked at.
const keepMoves = 7 * 24 * time.Hour

// syncMove runs a move, a restore or a promotion. All have these steps:
//
//  1. Record the old and the new handle in the status.
//  2. Fill the copy.
//  3. Give the PersistentVolume an affinity that no node has, and stop its pods.
//  4. For a move, copy the last changes.
//  5. Give the PersistentVolume the new handle, if it is unchanged since step 3.
//  6. Commit the copy, and release the old volume.
//
// Step 5 is the one that decides. After a failure before it, the affinity is set back, which also makes
// a late step 5 fail. After it, the move only goes forward.
func (c *controller) syncMove(ctx context.Context, k key) error {
	m, err := c.Moves.Get(ctx, k.Namespace, k.Name)
	if err != nil {
		return ignoreNotFound(err)
	} else if m.Status.Phase.Final() {
		return c.retire(ctx, m)
	}
	var failure error
	pv, err := c.volumeOf(ctx, m)
	switch {
	case err != nil:
		return err
	case hasSwitched(m, pv):
	case m.DeletionTimestamp != nil:
		failure = rejectf("the VolumeMove was deleted")
	default:
		job, done := c.jobs.start(ctx, m.UID)
		defer done()
		failure = c.attempt(job, m)
		if pv, err = c.volumeOf(ctx, m); err != nil {
			return err
		}
	}

	var retry time.Duration
	if hasSwitched(m, pv) {
		if err := c.finish(ctx, m, pv); err != nil {
			retry, m.Status.Failures, m.Status.Message = waitInterval, max(m.Status.Failures, 1), "the claim has its new volume, but: "+err.Error()
		}
	} else {
		if pv != nil && pv.Annotations[volumeapi.StoppedFor] == m.Name {
			if err := c.resume(ctx, pv); err != nil {
				return err
			}
		}
		if m.Status.Phase == volumeapi.Switching && !errors.Is(failure, errWaiting) {
			m.Status.Phase = volumeapi.Copying
		}
		if !errors.Is(failure, errWaiting) {
			c.Logger.Warn("volume move failed", "move", k, "err", failure)
		}
		retry = recordFailure(&m.Status.Progress, cmp.Or(failure, rejectf("the PersistentVolume was deleted")))
	}
	if m.Status.Phase.Final() {
		m.Status.Ended = metav1.Now()
	}
	c.moves.AddAfter(k, retry)
	return ignoreNotFound(c.Moves.SetStatus(ctx, m))
}

// volumeOf returns nil if the move has no PersistentVolume.
func (c *controller) volumeOf(ctx context.Context, m *volumeapi.Move) (*corev1.PersistentVolume, error) {
	if m.Status.Volume == "" {
		return nil, nil
	}
	pv, err := c.k.CoreV1().PersistentVolumes().Get(ctx, m.Status.Volume, metav1.GetOptions{})
	if err != nil {
		return nil, ignoreNotFound(err)
	}
	return pv, nil
}

func hasSwitched(m *volumeapi.Move, pv *corev1.PersistentVolume) bool {
	return pv != nil && volumeapi.HandleOf(pv) == m.Status.To
}

// activeMove returns an unfinished move of a claim, or nil. It prefers one that has begun.
func (c *controller) activeMove(ctx context.Context, namespace, claim string, except types.UID) (found *volumeapi.Move, _ error) {
	moves, err := c.Moves.List(ctx, namespace)
	for _, m := range moves {
		if m.Spec.Claim == claim && !m.Status.Phase.Final() && m.UID != except && (found == nil || m.Status.To != "") {
			found = m
		}
	}
	return found, err
}

// finish is step 6.
func (c *controller) finish(ctx context.Context, m *volumeapi.Move, pv *corev1.PersistentVolume) error {
	s, result := &m.Status, volumeapi.Progress{Phase: volumeapi.Completed}
	copied := transfer.Volume{Handle: copyOf(s.To), Block: isBlock(pv.Spec.VolumeMode)}
	if _, err := c.drivers.Do(ctx, transfer.Commit, transfer.Request{Volume: copied}, nil); err != nil {
		if _, gone := c.k.CoreV1().Nodes().Get(ctx, nodeOf(s.To), metav1.GetOptions{}); !apierrors.IsNotFound(gone) && !errors.Is(err, pool.ErrNotFound) {
			return fmt.Errorf("%w; bring that node back, or run `xebec remove %s`", err, nodeOf(s.To))
		}
		result = volumeapi.Progress{Phase: volumeapi.Failed, Message: "the new volume was lost right after the switch: restore a backup, or use the PersistentVolume in status.kept"}
	}
	err := c.updateClaim(ctx, m, pv)
	switch {
	case err != nil, s.From == "":
	case m.Spec.Replaces() || result.Phase == volumeapi.Failed:
		old := released(m, m.Spec.Claim, s.From)
		old.Spec.Capacity, old.Spec.VolumeMode, s.Kept = pv.Spec.Capacity, pv.Spec.VolumeMode, old.Name
		_, err = c.k.CoreV1().PersistentVolumes().Create(ctx, old, metav1.CreateOptions{})
	default:
		err = c.discard(ctx, m, m.Spec.Claim, s.From)
	}
	if err = ignoreExists(err); err == nil {
		s.Progress = result
		c.Logger.Info("claim has a new volume", "namespace", m.Namespace, "claim", m.Spec.Claim, "from", s.From, "to", s.To)
	}
	return err
}

// retire drops what a failed move has copied, and some days later the object.
func (c *controller) retire(ctx context.Context, m *volumeapi.Move) error {
	if m.Status.Phase == volumeapi.Failed && m.Status.To != "" && !m.Spec.Standby && slices.Contains(m.Finalizers, volumeapi.Finalizer) {
		if err := c.discard(ctx, m, m.Spec.Claim, copyOf(m.Status.To)); err != nil {
			return err
		}
	}
	if err := setFinalizer(ctx, c.Moves, m, false); err != nil {
		return err
	}
	if left := keepMoves - time.Since(m.CreationTimestamp.Time); left > 0 {
		c.moves.AddAfter(cache.MetaObjectToName(m), left)
		return nil
	}
	return c.Moves.Delete(ctx, m)
}
