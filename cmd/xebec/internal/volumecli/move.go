package volumecli

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	storagehelpers "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// Move gives each claim a new volume as spec says.
func (s Session) Move(ctx context.Context, claims []string, spec volumeapi.MoveSpec) error {
	var moves []*volumeapi.Move
	for _, name := range claims {
		claim, err := s.claim(ctx, name)
		if err != nil {
			return err
		}
		spec.Claim = claim.Name
		moves = append(moves, &volumeapi.Move{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace}, Spec: spec})
	}
	return s.clients().Move(ctx, moves, s.showMove)
}

func (s Session) showMove(m *volumeapi.Move) {
	to, _ := volumeid.Parse(m.Status.To)
	switch claim, status := m.Spec.Claim, m.Status; {
	case status.Phase == volumeapi.Failed:
	case status.Message != "":
		s.printf("%s: %s", claim, status.Message)
	case status.Phase == volumeapi.Copying && !m.Spec.Standby:
		s.printf("%s: copying to %s; `kubectl -n %s delete volumemove %s` cancels that", claim, to.Node, m.Namespace, m.Name)
	case status.Phase == volumeapi.Switching:
		s.printf("%s: switching to the new volume", claim)
	case status.Phase == volumeapi.Completed && m.Spec.Replaces():
		s.printf("Claim %s is on %s, with the state of %s.", claim, to.Node, describe(status.Moment))
		if status.Kept != "" {
			s.printf("Its previous data stays in PersistentVolume %s.", status.Kept)
		}
	case status.Phase == volumeapi.Completed && m.Spec.Class != "":
		s.printf("Claim %s is on %s, in class %s. Name that class in its manifest too.", claim, to.Node, m.Spec.Class)
	case status.Phase == volumeapi.Completed:
		s.printf("Claim %s is on %s.", claim, to.Node)
	}
}

// Promote makes the standby copies of claims their volumes.
func (s Session) Promote(ctx context.Context, claims []string, force bool) error {
	for _, name := range claims {
		standby, err := s.clients().Standbys.Get(ctx, s.Namespace, claimName(name))
		if err != nil && !apierrors.IsNotFound(err) {
			return err
		} else if standby.Status.Time.IsZero() {
			return fmt.Errorf("claim %s/%s has no complete standby copy: use `xebec volume restore`", s.Namespace, claimName(name))
		}
		s.printf("The copy of %s on %s has the state of %s. Later writes will be missing.", standby.Name, standby.Status.Node, describe(standby.Status.Moment))
	}
	if err := s.Confirm(); err != nil {
		return err
	}
	return s.Move(ctx, claims, volumeapi.MoveSpec{Standby: true, Force: force})
}

// Restore fills a claim from a backup. It creates a claim that does not exist, with a size if that is
// not zero. spec.Backup may be an ID, or empty for the claim's last backup.
func (s Session) Restore(ctx context.Context, name string, spec volumeapi.MoveSpec, size resource.Quantity) error {
	claim, err := s.claim(ctx, name)
	exists := err == nil
	if !exists && !apierrors.IsNotFound(err) {
		return err
	} else if exists && !size.IsZero() {
		return errors.New("--size is for a new claim: expand this one, or give another name")
	}
	var b *volumeapi.Backup
	if spec.Claim = claimName(name); spec.Backup != "" {
		b, err = s.backup(ctx, spec.Backup)
	} else {
		b, err = s.lastBackup(ctx, spec.Claim, claim.UID)
	}
	if err != nil {
		return err
	} else if b.Status.Backup.ID == "" {
		return fmt.Errorf("backup %s is not completed: use another one", b.Name)
	}
	spec.Backup = b.Name
	if !exists {
		return s.restoreAsNew(ctx, b.Status.Backup, spec, size)
	} else if claim.Spec.VolumeName == "" {
		return fmt.Errorf("claim %s has no volume to replace: delete it first, or give another name", claim.Name)
	}
	s.printf("The pods of claim %s will restart with backup %s, which has the state of %s.", claim.Name, b.Name, describe(b.Status.Backup.Moment))
	if err := s.Confirm(); err != nil {
		return err
	}
	return s.Move(ctx, []string{name}, spec)
}

// lastBackup falls back to an earlier claim of the same name.
func (s Session) lastBackup(ctx context.Context, claim string, uid types.UID) (*volumeapi.Backup, error) {
	list, err := s.clients().Backups.List(ctx, s.Namespace)
	newest := cmp.Or(volumeapi.Newest(list, func(b volumeapi.Stored) bool { return b.ClaimUID == uid }),
		volumeapi.Newest(list, func(b volumeapi.Stored) bool { return b.Namespace == s.Namespace && b.Claim == claim }))
	if newest == nil && err == nil {
		err = fmt.Errorf("claim %s/%s has no completed backup: give --backup one that `xebec volume list --target` shows", s.Namespace, claim)
	}
	return newest, err
}

func (s Session) restoreAsNew(ctx context.Context, from volumeapi.Stored, spec volumeapi.MoveSpec, size resource.Quantity) error {
	if size.IsZero() {
		size = from.Size
	}
	claim := &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: spec.Claim},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: new(cmp.Or(spec.Class, from.Class)), AccessModes: from.AccessModes,
			Resources:     corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: size}},
			DataSourceRef: &corev1.TypedObjectReference{APIGroup: new(volumeid.Driver), Kind: volumeapi.BackupKind, Name: spec.Backup},
		},
	}
	if from.Block {
		claim.Spec.VolumeMode = new(corev1.PersistentVolumeBlock)
	}
	if spec.Node != "" {
		claim.Annotations = map[string]string{storagehelpers.AnnSelectedNode: spec.Node}
	}
	claims := s.API.CoreV1().PersistentVolumeClaims(s.Namespace)
	claim, err := claims.Create(ctx, claim, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	m := &volumeapi.Move{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: volumeapi.MoveName(claim, "restore", "")}, Spec: spec}
	m.Spec.Replace = new("")
	err = s.clients().Move(ctx, []*volumeapi.Move{m}, s.showMove) // The masters may have started this one already.
	if apierrors.IsForbidden(err) {
		s.printf("Claim %s is created. It gets its data in the background, at the latest when a pod uses it.", claim.Name)
		return nil
	} else if m.Status.Phase == volumeapi.Failed {
		return errors.Join(err, claims.Delete(ctx, claim.Name, *metav1.NewPreconditionDeleteOptions(string(claim.UID))))
	}
	return err
}
