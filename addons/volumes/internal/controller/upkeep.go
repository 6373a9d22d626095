package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/addons/volumes/internal/repository"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// prune follows a good backup, so a claim that gets no more backups keeps all that it has.
func (j *backupJob) prune(ctx context.Context) error {
	expired, err := j.repo.Expired(ctx, j.policy.Keep)
	if err != nil {
		return err
	}
	backups, err := j.Backups.List(ctx, "")
	if err != nil {
		return err
	}
	for _, m := range expired {
		// A backup that was made available by its ID stays as long as that object does.
		if !slices.ContainsFunc(backups, func(b *volumeapi.Backup) bool { return b.Spec.ID == m.ID }) {
			if err := j.deleteBackup(ctx, j.repo, m.ID, backups); err != nil && !errors.Is(err, errWaiting) {
				return err
			}
		}
	}
	for _, b := range backups {
		if j.repo.MetDamage() && b.UID != j.object.UID && b.Status.Backup.ID == j.repo.ID(string(b.UID)) { // It may be affected, or mended.
			if err := cmp.Or(verify(ctx, j.repo, b), ignoreNotFound(j.Backups.SetStatus(ctx, b))); err != nil {
				return err
			}
		}
	}
	return j.collect(ctx, j.repo)
}

// collect deletes unused chunks, if the target shows all backups that the cluster knows.
func (c *controller) collect(ctx context.Context, repo *repository.Repository) error {
	backups, err := c.Backups.List(ctx, "")
	if err != nil {
		return err
	}
	var known []string
	for _, b := range backups {
		if id := b.Status.Backup.ID; id == repo.ID(path.Base(id)) && b.Annotations[volumeapi.DeleteData] == "" {
			known = append(known, id)
		}
	}
	return repo.Collect(ctx, known...)
}

// deleteBackup deletes a manifest, and before it those of the objects that stand for it. No object is
// thus left to promise data that is gone, except one that asks for this deletion.
func (c *controller) deleteBackup(ctx context.Context, repo *repository.Repository, id string, backups []*volumeapi.Backup) error {
	backups = slices.DeleteFunc(slices.Clone(backups), func(b *volumeapi.Backup) bool { return b.Status.Backup.ID != id })
	for _, b := range backups {
		if err := c.checkUnneeded(ctx, b); err != nil {
			return err
		}
	}
	for _, b := range backups {
		if b.Annotations[volumeapi.DeleteData] == "" {
			if err := c.Backups.Delete(ctx, b); err != nil {
				return err
			}
		}
	}
	return repo.Delete(ctx, id)
}

// checkUnneeded returns errWaiting while a backup is being restored, or a claim waits for that.
func (c *controller) checkUnneeded(ctx context.Context, b *volumeapi.Backup) error {
	moves, err := c.Moves.List(ctx, b.Namespace)
	if i := slices.IndexFunc(moves, func(m *volumeapi.Move) bool { return m.Spec.Backup == b.Name && !m.Status.Phase.Final() }); i >= 0 {
		return fmt.Errorf("%w for its restore, VolumeMove %s/%s", errWaiting, b.Namespace, moves[i].Name)
	} else if err != nil {
		return err
	}
	claims, err := c.k.CoreV1().PersistentVolumeClaims(b.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, claim := range claims.Items {
		if s := claim.Spec.DataSourceRef; claim.Spec.VolumeName == "" && s != nil && s.Kind == volumeapi.BackupKind && s.Name == b.Name {
			return fmt.Errorf("%w for claim %s/%s, whose data source it is", errWaiting, b.Namespace, claim.Name)
		}
	}
	return nil
}

// serveRequests does what the annotations of a finished backup ask for.
func (c *controller) serveRequests(ctx context.Context, b *volumeapi.Backup) error {
	stored, erase := b.Status.Backup, b.Annotations[volumeapi.DeleteData] != ""
	if !erase && b.Annotations[volumeapi.Verify] == "" {
		return nil
	}
	if stored.ID != "" {
		err := c.jobs.with(func() error {
			repo, err := c.repositoryOf(ctx, stored.ID)
			if err != nil {
				return err
			} else if erase {
				return c.erase(ctx, repo, stored.ID)
			}
			return verify(ctx, repo, b)
		}, repositorySlot(stored.ClaimUID), targetSlot("backups"))
		if err != nil {
			b.Status.Message = err.Error()
		}
		if statusErr := c.Backups.SetStatus(ctx, b); errors.Is(err, errWaiting) {
			c.backups.AddAfter(cache.MetaObjectToName(b), waitInterval)
			return nil
		} else if err = cmp.Or(err, statusErr); err != nil {
			return err
		}
	}
	if erase {
		return c.Backups.Delete(ctx, b)
	}
	delete(b.Annotations, volumeapi.Verify)
	return c.Backups.Update(ctx, b)
}

func (c *controller) erase(ctx context.Context, repo *repository.Repository, id string) error {
	backups, err := c.Backups.List(ctx, "")
	if err == nil {
		err = c.deleteBackup(ctx, repo, id, backups)
	}
	if err == nil {
		if err = c.collect(ctx, repo); errors.Is(err, repository.ErrDamaged) {
			return nil // The chunks go when that backup is deleted too.
		}
	}
	return err
}

// verify puts the result into the status of b. Its error means that there is no result.
func verify(ctx context.Context, repo *repository.Repository, b *volumeapi.Backup) error {
	m, err := repo.Get(ctx, b.Status.Backup.ID)
	if err == nil {
		err = repo.Verify(ctx, m)
	}
	if errors.Is(err, repository.ErrDamaged) {
		b.Status.Progress = volumeapi.Progress{Phase: volumeapi.Damaged, Message: err.Error()}
		return nil
	} else if err == nil {
		b.Status.Progress, b.Status.Backup = volumeapi.Progress{Phase: volumeapi.Completed}, m.Stored
	}
	return err
}
