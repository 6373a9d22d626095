package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	storagehelpers "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/sidecar"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// siblingGrace is how long after a move those of its pods' other claims may be created.
const siblingGrace = 5 * time.Second

// moveJob is one attempt at the steps 1 to 5 of a move. Its class is that of the new volume.
type moveJob struct {
	*controller
	volume
	*volumeapi.Move
	link *transfer.Link
	// reachable means that the old volume's node confirms that it has the volume, and silent that it
	// does not respond.
	reachable, silent bool
}

func (c *controller) attempt(ctx context.Context, m *volumeapi.Move) error {
	j := &moveJob{controller: c, Move: m}
	if err := j.check(ctx); err != nil {
		return err
	}
	if m.Status.To == "" {
		if err := c.jobs.with(func() error { return j.plan(ctx) }, slot{"another move of claim " + string(j.claim.UID), 1}); err != nil {
			return err
		}
	}
	if err := j.checkPods(ctx, volumeapi.Copying); err != nil {
		return err
	}
	if err := j.openLink(ctx); err != nil {
		return err
	}
	if err := j.fill(ctx); err != nil {
		return err
	}
	return j.switchOver(ctx)
}

func (j *moveJob) openLink(ctx context.Context) (err error) {
	if j.link, err = j.prepare(ctx, j.volume, j.Status.To, "move"); j.Spec.Standby && errors.Is(err, pool.ErrNoSpace) {
		// The copy has missed an expansion, but it is all there is.
		j.link.Copy, err = j.drivers.Do(ctx, transfer.Inspect, transfer.Request{Volume: j.link.To}, nil)
	}
	return err
}

// check reads the objects, and returns an error if they do not allow the move.
func (j *moveJob) check(ctx context.Context) (err error) {
	if j.volume, err = j.load(ctx, j.Namespace, j.Spec.Claim); err != nil {
		return err
	}
	if j.Spec.Class != "" {
		if j.class, err = j.k.StorageV1().StorageClasses().Get(ctx, j.Spec.Class, metav1.GetOptions{}); err != nil {
			return rejectMissing(err)
		}
	}
	switch source := j.claim.Spec.DataSourceRef; {
	case j.claim.DeletionTimestamp != nil:
		return rejectf("the claim is being deleted")
	case j.Status.To != "" && (j.Status.ClaimUID != j.claim.UID || j.Status.From != volumeapi.HandleOf(j.pv)), j.Spec.Replace != nil && *j.Spec.Replace != volumeapi.HandleOf(j.pv):
		return rejectf("the claim has got another volume meanwhile")
	case j.class == nil:
		return rejectf("the claim's StorageClass %q does not exist: create it, or give --class", storagehelpers.GetPersistentVolumeClaimClass(j.claim))
	case j.class.Provisioner != volumeid.Driver || j.class.Parameters["type"] == "nfs":
		return rejectf("the new volume needs a local class of %s: give --class local or local-fixed", volumeid.Driver)
	case j.pv == nil && (j.Spec.Backup == "" || source == nil || source.Kind != volumeapi.BackupKind):
		return j.checkBound()
	case j.pv == nil:
		return nil
	case volumeapi.IsEphemeral(j.claim):
		return rejectf("the claim is deleted with its pod, which a move has to stop: back it up, and restore it into a new claim")
	}
	return j.checkSource(ctx)
}

// checkSource finds out whether the old volume is lost. A node that restarts is not.
func (j *moveJob) checkSource(ctx context.Context) (err error) {
	_ = wait.Until(ctx, probeTimeout, func(context.Context) error {
		if err = j.drivers.Probe(ctx, volumeapi.HandleOf(j.pv), probeTimeout); errors.Is(err, transfer.ErrUnreachable) && !j.silent {
			return err
		}
		return nil
	})
	switch j.reachable, j.silent = err == nil, errors.Is(err, transfer.ErrUnreachable); {
	case !j.Spec.Replaces() && err != nil && j.Status.To == "" && j.Status.Failures >= 2:
		return rejectf("%v; if that node is lost, use `xebec volume promote` or `xebec volume restore`", err)
	case !j.Spec.Replaces():
		return err
	case j.Spec.Force:
	case errors.Is(err, transfer.ErrOnlyDriverDown):
		return fmt.Errorf("%w; the node itself runs, so use --force only if its disk is lost", err)
	case j.Spec.Standby && j.reachable:
		return rejectf("node %s still has the volume, with newer data than the copy: use `xebec volume move`, or --force", j.node())
	case j.Spec.Backup != "" && !j.reachable:
		return j.checkNoStandby(ctx, j.claim)
	}
	return nil
}

func (j *moveJob) plan(ctx context.Context) error {
	if other, err := j.activeMove(ctx, j.Namespace, j.Spec.Claim, j.UID); err != nil {
		return err
	} else if other != nil && !other.Spec.Replaces() && !j.reachable { // It has lost its source.
		return cmp.Or(j.Moves.Delete(ctx, other), fmt.Errorf("%w for VolumeMove %s to end: %s", errWaiting, other.Name, other.Status.Message))
	} else if other != nil && other.Status.To != "" {
		return rejectf("the claim is being moved already: see `xebec why -n %s volumemove/%s`", j.Namespace, other.Name)
	}
	to, err := j.destination(ctx)
	if err != nil {
		return err
	}
	// The claim is changed last, so a quota or a policy has to object now.
	_, err = j.k.CoreV1().PersistentVolumeClaims(j.Namespace).Update(ctx, moved(j.claim, j.class.Name, nodeOf(to)), metav1.UpdateOptions{DryRun: []string{metav1.DryRunAll}})
	if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) {
		return transfer.Reject(err)
	} else if err = cmp.Or(err, setFinalizer(ctx, j.Moves, j.Move, true)); err != nil {
		return err
	}
	j.Status = volumeapi.MoveStatus{ClaimUID: j.claim.UID, Volume: cmp.Or(j.claim.Spec.VolumeName, sidecar.VolumeName(j.claim.UID)), From: volumeapi.HandleOf(j.pv), To: to}
	return j.setPhase(ctx, volumeapi.Copying)
}

func (j *moveJob) setPhase(ctx context.Context, phase volumeapi.Phase) error {
	j.Status.Phase, j.Status.Message = phase, ""
	return j.Moves.SetStatus(ctx, j.Move)
}

// destination returns the handle of the new volume.
func (j *moveJob) destination(ctx context.Context) (string, error) {
	if j.Spec.Standby {
		s, err := j.Standbys.Get(ctx, j.Namespace, j.Spec.Claim)
		if ignoreNotFound(err) == nil && (s.DeletionTimestamp != nil || s.Status.Time.IsZero() || s.Status.ClaimUID != j.claim.UID || s.Status.Node == j.node()) {
			err = errNoStandby
		}
		return handleFor(s.UID, s.Status.Node), err
	}
	// A node that has just died still counts as ready.
	stay := j.pv == nil || j.Spec.Backup != "" && !j.silent || j.Spec.Backup == "" && j.class.Name != j.pv.Spec.StorageClassName
	node, err := j.place(ctx, j.volume, j.Spec.Node, stay)
	return handleFor(j.UID, node), err
}

var errNoStandby = rejectf("the claim has no complete standby copy: use `xebec volume restore`")

// checkPods returns an error if a pod would not run again after the move. The moves of its other local
// claims must go to the same node, and have reached a phase.
func (j *moveJob) checkPods(ctx context.Context, phase volumeapi.Phase) error {
	if j.pv == nil || !j.reachable {
		return nil
	}
	pods, err := j.podsOf(ctx, j.claim, j.node())
	for _, pod := range pods {
		if metav1.GetControllerOf(&pod) == nil && !j.Spec.Force {
			return rejectf("pod %s has no controller that would start it again: delete it first, or use --force", pod.Name)
		}
		for _, name := range consumers.Claims(&pod) {
			if name != j.claim.Name && !j.Spec.Replaces() {
				err = cmp.Or(err, j.checkSibling(ctx, pod.Name, name, phase))
			}
		}
	}
	return err
}

func (j *moveJob) checkSibling(ctx context.Context, pod, claim string, phase volumeapi.Phase) error {
	other, err := j.activeMove(ctx, j.Namespace, claim, "") // first, because it may complete at any time
	if err != nil {
		return err
	}
	v, err := j.load(ctx, j.Namespace, claim)
	switch to := nodeOf(j.Status.To); {
	case errors.Is(err, transfer.ErrRejected): // It is no local volume.
		return nil
	case err != nil, v.pv == nil, volumeapi.IsEphemeral(v.claim), v.node() == to:
		return err
	case other == nil && time.Since(j.CreationTimestamp.Time) > siblingGrace, other != nil && other.Status.To != "" && nodeOf(other.Status.To) != to:
		return rejectf("pod %s also needs claim %s, which is on %s: move both to %s with one command", pod, claim, v.node(), to)
	case other == nil, other.Status.Phase != phase && other.Status.Phase != volumeapi.Switching:
		return fmt.Errorf("%w for the move of claim %s, which pod %s also needs", errWaiting, claim, pod)
	}
	return nil
}
