// Package volumeapi has the resources of volumes.xebec.io: [Backup], [Move] and [Standby], with their
// clients, and the annotations that configure them.
//
// Users write specs, which are immutable. The masters act on what a status names, so the API server
// lets only cluster administrators write one.
package volumeapi

import (
	_ "embed"
	"path"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const (
	// CatalogPath, on the API port, lists the backups on the target as a JSON array of [Stored].
	CatalogPath = "/xebec/v1/volume-backups"
	// Finalizer keeps a move or a standby until its copy is dealt with.
	Finalizer = volumeid.Driver + "/copy"
	// KeySecret, in kube-system, has the key of new backups in the field KeyField. Other Secrets of
	// KeyType there have the keys of earlier backups, or of other clusters.
	KeySecret                   = "xebec-volume-key"
	KeyField                    = "key"
	KeyType   corev1.SecretType = volumeid.Driver + "/backup-key"
)

// Manifest has the definitions of the resources, and the permissions of the roles view and edit.
//
//go:embed resources.yaml
var Manifest string

// Object is a resource with a spec and a status.
type Object[Spec, Status any] struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              Spec   `json:"spec"`
	Status            Status `json:"status,omitzero"`
}

type (
	// Backup asks for a backup, and then stands for it. Deleting it leaves the data on the target.
	Backup = Object[BackupSpec, BackupStatus]
	// Move gives a claim another volume, filled from its present one, its standby copy or a backup.
	Move = Object[MoveSpec, MoveStatus]
	// Standby records the standby copy of the claim of the same name.
	Standby = Object[struct{}, StandbyStatus]
)

// Phase is how far a backup or a move is. It is empty until the work begins.
type Phase string

// The phases.
const (
	Copying   Phase = "Copying"
	Switching Phase = "Switching" // a move has copied enough to stop the pods
	Completed Phase = "Completed"
	Failed    Phase = "Failed"
	Damaged   Phase = "Damaged" // a completed backup has failed its verification
)

// Final reports whether the work has ended.
func (p Phase) Final() bool { return p == Completed || p == Failed || p == Damaged }

// Progress is the common part of the status of backups and moves.
type Progress struct {
	Phase Phase `json:"phase,omitempty"`
	// Message is the cause of the last failure, or what the work waits for.
	Message  string `json:"message,omitempty"`
	Failures int    `json:"failures,omitempty"`
}

// Consistency says what a copy is worth.
type Consistency string

// The first two show one moment, as a disk does after a power cut.
const (
	Frozen       Consistency = "Frozen"
	Unchanged    Consistency = "Unchanged"
	Inconsistent Consistency = "Inconsistent" // files were written to while they were read
)

// Moment describes the state of a volume that a copy holds.
type Moment struct {
	Time        metav1.Time `json:"time,omitzero"`
	Consistency Consistency `json:"consistency,omitempty"`
	// Paused is how long the volume's writers had to wait.
	Paused metav1.Duration `json:"paused,omitzero"`
}

// BackupSpec has either Claim or ID.
type BackupSpec struct {
	Claim string `json:"claim,omitempty"`
	// ID makes any backup on the target available in this namespace. It takes a cluster administrator.
	ID string `json:"id,omitempty"`
	// Scheduled puts the backup under the claim's retention. It takes a cluster administrator too.
	Scheduled bool `json:"scheduled,omitempty"`
}

// BackupStatus is the status of a [Backup].
type BackupStatus struct {
	Progress
	Backup Stored `json:"backup,omitzero"`
	// InHooks is set from before the first command in the pods until after the last.
	InHooks bool `json:"inHooks,omitempty"`
}

// Stored describes a backup on the target.
type Stored struct {
	ID        string `json:"id"` // KEY/CLAIM-UID/BACKUP-UID
	Name      string `json:"name"`
	Scheduled bool   `json:"scheduled,omitempty"`
	// Sequence orders the backups of one claim, whatever the clocks did.
	Sequence int `json:"sequence"`
	Moment
	// Verified is when all of its data was last read back.
	Verified metav1.Time `json:"verified,omitzero"`
	// Bytes is the size of the files' data, and AddedBytes what this backup has added to the target.
	Bytes      int64 `json:"bytes"`
	AddedBytes int64 `json:"addedBytes"`

	Namespace   string                              `json:"namespace"`
	Claim       string                              `json:"claim"`
	ClaimUID    types.UID                           `json:"claimUID"`
	Class       string                              `json:"class"`
	Size        resource.Quantity                   `json:"size"`
	Block       bool                                `json:"block,omitempty"`
	AccessModes []corev1.PersistentVolumeAccessMode `json:"accessModes,omitempty"`
}

// Newest returns the last completed backup that matches, or nil.
func Newest(backups []*Backup, match func(Stored) bool) (newest *Backup) {
	for _, b := range backups {
		if s := b.Status; s.Phase == Completed && match(s.Backup) && (newest == nil || s.Backup.After(newest.Status.Backup)) {
			newest = b
		}
	}
	return newest
}

// After reports whether s was taken after another backup.
func (s Stored) After(other Stored) bool {
	if path.Dir(s.ID) == path.Dir(other.ID) {
		return s.Sequence > other.Sequence
	}
	return s.Time.After(other.Time.Time)
}

// MoveSpec is the spec of a [Move].
type MoveSpec struct {
	Claim string `json:"claim"`
	Node  string `json:"node,omitempty"`  // default: one that fits the claim's pods
	Class string `json:"class,omitempty"` // default: the claim's
	// With Backup, which names a [Backup], or with Standby, the data comes from there, and the
	// present data is kept as a released PersistentVolume.
	Backup  string `json:"backup,omitempty"`
	Standby bool   `json:"standby,omitempty"`
	// Force also stops pods without a controller, ignores disruption budgets, and skips the checks
	// that no newer data is available.
	Force bool `json:"force,omitempty"`
	// Replace, if set, is the handle that the claim's volume must have. It is empty for no volume.
	Replace *string `json:"replace,omitempty"`
}

// Replaces reports whether the claim gets older data in place of its present data.
func (s MoveSpec) Replaces() bool { return s.Backup != "" || s.Standby }

// MoveStatus is the status of a [Move].
type MoveStatus struct {
	Progress
	Moment
	ClaimUID types.UID `json:"claimUID,omitempty"`
	Volume   string    `json:"volume,omitempty"` // the PersistentVolume, which keeps its name
	// From and To are volume handles. From is empty for a claim that had no volume.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
	// Stops counts how often the pods were stopped.
	Stops int `json:"stops,omitempty"`
	// Kept names the PersistentVolume that has the replaced data.
	Kept  string      `json:"kept,omitempty"`
	Ended metav1.Time `json:"ended,omitzero"`
}

// StandbyStatus is the status of a [Standby]. Its Moment is zero until there is a whole copy.
type StandbyStatus struct {
	Moment
	ClaimUID types.UID `json:"claimUID,omitempty"`
	Node     string    `json:"node,omitempty"`
	Class    string    `json:"class,omitempty"`
	Message  string    `json:"message,omitempty"` // why the last refresh has failed
}
