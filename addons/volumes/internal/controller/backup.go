package controller

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	mathrand "math/rand/v2"
	"path"
	"syscall"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/volumes/internal/repository"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/addons/volumes/internal/tree"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

func repositorySlot(claim types.UID) slot {
	return slot{"other work on the backups of claim " + string(claim), 1}
}

func (c *controller) syncBackup(ctx context.Context, k key) error {
	b, err := c.Backups.Get(ctx, k.Namespace, k.Name)
	if err != nil {
		return ignoreNotFound(err)
	}
	job, done := c.jobs.start(ctx, b.UID)
	defer done()
	before := b.Status.Progress
	switch {
	case b.Status.Phase.Final() && !b.Status.InHooks:
		return c.serveRequests(job, b)
	case b.Spec.ID != "":
		err = c.adopt(job, b)
	default:
		err = c.backUp(job, b)
	}
	switch {
	case errors.Is(err, errWaiting):
		// All claims may be due at once, so a backup that has waited long retries less often.
		jitter := mathrand.N(min(time.Since(b.CreationTimestamp.Time).Abs()/4, time.Minute) + 1)
		c.backups.AddAfter(k, recordFailure(&b.Status.Progress, err)+jitter)
		if b.Status.Progress == before {
			return nil
		}
	case err != nil && !b.Status.Phase.Final():
		c.backups.AddAfter(k, recordFailure(&b.Status.Progress, err))
	case err != nil && b.Status.InHooks: // The backup has ended, but the commands for afterwards must run.
		return err
	case len(b.Annotations) > 0: // A request may have arrived during the backup.
		c.backups.Add(k)
	}
	if b.Status.Phase == volumeapi.Failed {
		c.Logger.Warn("volume backup failed", "backup", k, "err", err)
	}
	return ignoreNotFound(c.Backups.SetStatus(ctx, b))
}

// adopt makes b stand for a backup that is on the target already.
func (c *controller) adopt(ctx context.Context, b *volumeapi.Backup) error {
	repo, err := c.repositoryOf(ctx, b.Spec.ID)
	if err != nil {
		return err
	}
	m, err := repo.Get(ctx, b.Spec.ID)
	if errors.Is(err, fs.ErrNotExist) {
		return rejectf("the target has no backup %s: see `xebec volume list --target`", b.Spec.ID)
	} else if errors.Is(err, repository.ErrDamaged) { // It can still be deleted.
		b.Status.Progress = volumeapi.Progress{Phase: volumeapi.Damaged, Message: err.Error()}
		b.Status.Backup = volumeapi.Stored{ID: b.Spec.ID, ClaimUID: types.UID(path.Base(path.Dir(b.Spec.ID)))}
		return nil
	} else if err == nil {
		b.Status.Progress, b.Status.Backup = volumeapi.Progress{Phase: volumeapi.Completed}, m.Stored
	}
	return err
}

// backupJob is one attempt at a backup.
type backupJob struct {
	*controller
	volume
	object *volumeapi.Backup
	repo   *repository.Repository
	policy volumeapi.Policy
}

func (c *controller) backUp(ctx context.Context, b *volumeapi.Backup) (err error) {
	j := &backupJob{controller: c, object: b}
	if j.volume, err = c.load(ctx, b.Namespace, b.Spec.Claim); err != nil {
		b.Status.InHooks = b.Status.InHooks && !errors.Is(err, transfer.ErrRejected)
		return err
	}
	j.policy, err = j.volume.policy()
	if err := cmp.Or(j.checkBound(), err); err != nil {
		return transfer.Reject(err)
	}
	if b.Status.InHooks { // The application may be waiting since the last leader has died.
		if err := j.leaveHooks(ctx); err != nil || b.Status.Phase.Final() {
			return err
		}
	}
	if c.Target == nil {
		return errNoTarget
	}
	return c.jobs.with(func() error { return j.run(ctx) }, repositorySlot(j.claim.UID), slot{"another backup on node " + j.node(), 1}, targetSlot("backups"))
}

func (j *backupJob) run(ctx context.Context) error {
	key, err := j.currentKey(ctx)
	if err != nil {
		return err
	}
	b := j.object
	j.repo = repository.Open(j.Target, key, string(j.claim.UID))
	m, err := j.repo.Get(ctx, j.repo.ID(string(b.UID)))
	if errors.Is(err, repository.ErrDamaged) { // Otherwise an earlier attempt got that far.
		m, err = j.store(ctx)
	}
	if errors.Is(err, transfer.ErrRejected) || errors.Is(err, syscall.ENOSPC) { // No retry will use its chunks.
		return errors.Join(transfer.Reject(err), j.collect(ctx, j.repo))
	} else if err != nil {
		return err
	}
	b.Status.Progress, b.Status.Backup = volumeapi.Progress{Phase: volumeapi.Completed}, m.Stored
	if err := j.Backups.SetStatus(ctx, b); err != nil {
		return err
	}
	j.Logger.Info("volume backed up", "namespace", b.Namespace, "backup", b.Name, "added", m.AddedBytes, "consistency", m.Consistency)
	if err := j.prune(ctx); err != nil { // The next backup tries again.
		b.Status.Message = "old backups were not pruned: " + err.Error()
	}
	return nil
}

// store sends most data while the volume is in use, and then the rest from a snapshot.
func (j *backupJob) store(ctx context.Context) (*repository.Manifest, error) {
	b := j.object
	if b.Status.Phase = volumeapi.Copying; b.Status.Failures == 0 {
		b.Status.Message = ""
	}
	if err := j.Backups.SetStatus(ctx, b); err != nil {
		return nil, err
	}
	m, err := j.repo.Begin(ctx, volumeapi.Stored{
		ID: j.repo.ID(string(b.UID)), Name: b.Name, Scheduled: b.Spec.Scheduled, Namespace: b.Namespace, Claim: j.claim.Name, ClaimUID: j.claim.UID,
		Class: j.pv.Spec.StorageClassName, Block: j.block(), AccessModes: j.claim.Spec.AccessModes,
	})
	if err != nil {
		return nil, err
	}
	r := transfer.Request{Volume: j.source("backup"), Keep: m.Generation, Mode: transfer.Live, MaxPause: j.policy.MaxPause}
	if err = j.pass(ctx, m, r); errors.Is(err, transfer.ErrOtherBase) {
		m.Restart()
		err = j.pass(ctx, m, r)
	}
	if r.Mode = transfer.Snapshot; err == nil {
		err = j.pass(ctx, m, r)
	}
	if err != nil {
		return nil, err
	}
	return m, j.repo.Commit(ctx, m)
}

func (j *backupJob) pass(ctx context.Context, m *repository.Manifest, r transfer.Request) (err error) {
	ctx, cancel := context.WithCancel(ctx) // This also closes the stream.
	defer cancel()
	r.Base, r.Next = m.Generation, rand.Text()
	var stream *transfer.Stream
	open := func() (err error) {
		stream, err = j.drivers.Open(ctx, transfer.Send, r, nil)
		now, _ := j.load(ctx, j.claim.Namespace, j.claim.Name)
		if volumeapi.HandleOf(now.pv) != r.Handle {
			return fmt.Errorf("the claim may no longer have the volume %s", r.Handle)
		}
		m.Size = *now.size() // It may have been expanded.
		return err
	}
	if r.Mode == transfer.Snapshot {
		err = j.withHooks(ctx, open)
	} else {
		err = open()
	}
	if err != nil {
		return err
	}
	patch := tree.NewDecoder(stream)
	patch.Check = func(s tree.Stats) error { return j.checkSize(s.Bytes) }
	m.Moment = stream.Moment
	return j.repo.Append(ctx, m, patch, r.Next)
}
