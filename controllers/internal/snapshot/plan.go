// Package snapshot is the common snapshot controller of the VolumeSnapshot API. It binds each
// VolumeSnapshot to a VolumeSnapshotContent, which it creates unless that is pre-provisioned, and
// copies the content's status to the snapshot. The csi-snapshotter sidecar of a driver, or the driver
// itself, takes and deletes the snapshot on the storage system and removes the content's finalizer.
//
// Finalizers keep a claim until its snapshots are ready, a snapshot until the claims that restore it
// are bound, and a snapshot with the policy Delete until its content is gone. A content is deleted
// only through the deletion of its own snapshot, never because that is missing.
//
// Unlike kubernetes-csi's snapshot-controller, it does not replace a content that has disappeared:
// that would silently change the snapshot's point in time. It does not handle group snapshots.
package snapshot

import (
	"fmt"
	"slices"
	"strings"
	"time"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

const (
	prefix = "snapshot.storage.kubernetes.io/"

	claimFinalizer   = prefix + "pvc-as-source-protection"
	sourceFinalizer  = prefix + "volumesnapshot-as-source-protection"
	boundFinalizer   = prefix + "volumesnapshot-bound-protection"
	contentFinalizer = prefix + "volumesnapshotcontent-bound-protection"

	// beingDeleted is the annotation without which a sidecar ignores the deletion of a bound content.
	beingDeleted = prefix + "volumesnapshot-being-deleted"
)

// state is a snapshot and the objects around it. A pointer is nil if the object does not exist.
type state struct {
	snapshot  *snapshotv1.VolumeSnapshot
	content   *snapshotv1.VolumeSnapshotContent // named contentName(snapshot)
	claim     *corev1.PersistentVolumeClaim     // the source
	volume    *corev1.PersistentVolume          // of claim
	classes   []*snapshotv1.VolumeSnapshotClass
	restoring []string // the pending claims that have the snapshot as their data source
}

// step is the next write for a snapshot. At most one of its objects is set.
type step struct {
	updateSnapshot *snapshotv1.VolumeSnapshot
	updateStatus   *snapshotv1.VolumeSnapshot
	updateClaim    *corev1.PersistentVolumeClaim
	createContent  *snapshotv1.VolumeSnapshotContent
	updateContent  *snapshotv1.VolumeSnapshotContent
	deleteContent  *snapshotv1.VolumeSnapshotContent

	events []event // for the snapshot, once the write has succeeded
}

type event struct{ kind, reason, message string }

func warning(reason, format string, args ...any) *event {
	return &event{corev1.EventTypeWarning, reason, fmt.Sprintf(format, args...)}
}

// plan returns the next step, or nil if there is nothing to do.
func plan(s state, now time.Time) *step {
	snapshot := s.snapshot
	switch {
	case snapshot.DeletionTimestamp != nil:
		return planDeletion(s)
	case !slices.Contains(snapshot.Finalizers, sourceFinalizer):
		return &step{updateSnapshot: withFinalizer(snapshot, sourceFinalizer)}
	case s.content != nil:
		return planBinding(s, now)
	case snapshot.Spec.Source.VolumeSnapshotContentName != nil || statusOf(snapshot).BoundVolumeSnapshotContentName != nil:
		return fail(snapshot, now, warning("SnapshotContentMissing",
			"VolumeSnapshotContent %s does not exist: create it, or delete this snapshot", contentName(snapshot)))
	}
	return planCreation(s, now)
}

// planBinding binds a snapshot to its existing content and keeps its status up to date.
func planBinding(s state, now time.Time) *step {
	snapshot, content := s.snapshot, s.content
	if problem := checkBinding(snapshot, content); problem != nil {
		return fail(snapshot, now, problem)
	}
	bound := content.DeepCopy()
	if content.DeletionTimestamp == nil {
		bound = withFinalizer(bound, contentFinalizer)
	}
	bound.Spec.VolumeSnapshotRef.UID = snapshot.UID
	if bound.Spec.VolumeSnapshotClassName == nil {
		bound.Spec.VolumeSnapshotClassName = snapshot.Spec.VolumeSnapshotClassName
	}
	switch {
	case !equality.Semantic.DeepEqual(bound, content):
		return &step{updateContent: bound}
	case content.Spec.DeletionPolicy == snapshotv1.VolumeSnapshotContentDelete && !slices.Contains(snapshot.Finalizers, boundFinalizer):
		return &step{updateSnapshot: withFinalizer(snapshot, boundFinalizer)}
	case s.claim != nil && readsClaim(snapshot) && (content.Status == nil || content.Status.CreationTime == nil) &&
		s.claim.DeletionTimestamp == nil && !slices.Contains(s.claim.Finalizers, claimFinalizer):
		// The finalizer was removed for an earlier snapshot just when this one began.
		return &step{updateClaim: withFinalizer(s.claim, claimFinalizer)}
	}
	return copyStatus(snapshot, content)
}

func checkBinding(snapshot *snapshotv1.VolumeSnapshot, content *snapshotv1.VolumeSnapshotContent) *event {
	ref, preProvisioned := content.Spec.VolumeSnapshotRef, snapshot.Spec.Source.VolumeSnapshotContentName != nil
	switch {
	case preProvisioned && content.Spec.Source.SnapshotHandle == nil:
		return warning("SnapshotContentMismatch", "VolumeSnapshotContent %s was provisioned dynamically and cannot be bound again: "+
			"create a content whose spec.source.snapshotHandle is its status.snapshotHandle", content.Name)
	case !preProvisioned && content.Spec.Source.VolumeHandle == nil:
		return warning("SnapshotContentMismatch", "VolumeSnapshotContent %s is pre-provisioned, but this snapshot has a claim as its source: "+
			"create the snapshot again", content.Name)
	case ref.Namespace != snapshot.Namespace || ref.Name != snapshot.Name || ref.UID != snapshot.UID && (ref.UID != "" || !preProvisioned):
		return warning("SnapshotContentMisbound", "VolumeSnapshotContent %s belongs to another snapshot: "+
			"its spec.volumeSnapshotRef must have this snapshot's namespace and name, and no other UID", content.Name)
	}
	return nil
}

// copyStatus reports the status of a content in its snapshot.
func copyStatus(snapshot *snapshotv1.VolumeSnapshot, content *snapshotv1.VolumeSnapshotContent) *step {
	old, from := statusOf(snapshot), ptr.Deref(content.Status, snapshotv1.VolumeSnapshotContentStatus{})
	status := old
	status.BoundVolumeSnapshotContentName = &content.Name
	status.ReadyToUse = new(ptr.Deref(from.ReadyToUse, false))
	status.Error = from.Error
	if from.CreationTime != nil {
		status.CreationTime = new(metav1.NewTime(time.Unix(0, *from.CreationTime)).Rfc3339Copy())
	}
	if from.RestoreSize != nil {
		status.RestoreSize = resource.NewQuantity(*from.RestoreSize, resource.BinarySI)
	}
	if *status.ReadyToUse {
		status.Error = nil
	}
	if equality.Semantic.DeepEqual(status, old) {
		return nil
	}
	next := &step{updateStatus: snapshot.DeepCopy()}
	next.updateStatus.Status = &status
	if old.CreationTime == nil && status.CreationTime != nil {
		next.events = append(next.events, event{corev1.EventTypeNormal, "SnapshotCreated", "Driver " + content.Spec.Driver + " has taken the snapshot"})
	}
	if !ready(snapshot) && *status.ReadyToUse {
		next.events = append(next.events, event{corev1.EventTypeNormal, "SnapshotReady", "The snapshot is ready to use"})
	}
	if message := errorOf(status); message != "" && message != errorOf(old) {
		next.events = append(next.events, *warning("SnapshotCreationFailed", "Driver %s reports: %s", content.Spec.Driver, message))
	}
	return next
}

// fail reports a problem in the status and in an event, unless the status already has it.
func fail(snapshot *snapshotv1.VolumeSnapshot, now time.Time, problem *event) *step {
	status := statusOf(snapshot)
	if errorOf(status) == problem.message {
		return nil
	}
	status.ReadyToUse = new(false)
	status.Error = &snapshotv1.VolumeSnapshotError{Time: new(metav1.NewTime(now)), Message: &problem.message}
	failed := snapshot.DeepCopy()
	failed.Status = &status
	return &step{updateStatus: failed, events: []event{*problem}}
}

// planDeletion applies the deletion policy of the content, and then lets the snapshot go.
func planDeletion(s state) *step {
	snapshot, content := s.snapshot, s.content
	released := withoutFinalizers(snapshot, sourceFinalizer, boundFinalizer)
	switch {
	case len(released.Finalizers) == len(snapshot.Finalizers):
		return nil
	case content == nil || content.Spec.VolumeSnapshotRef.UID != snapshot.UID:
		return &step{updateSnapshot: released}
	case len(s.restoring) > 0 && content.Annotations[beingDeleted] == "":
		return &step{events: []event{*warning("SnapshotDeletePending",
			"The snapshot is deleted once these claims, which restore it, are bound or deleted: %s", strings.Join(s.restoring, ", "))}}
	case content.Annotations[beingDeleted] == "":
		marked := content.DeepCopy()
		metav1.SetMetaDataAnnotation(&marked.ObjectMeta, beingDeleted, "yes")
		return &step{updateContent: marked}
	case content.Spec.DeletionPolicy != snapshotv1.VolumeSnapshotContentDelete:
		return &step{updateSnapshot: released}
	case content.DeletionTimestamp == nil:
		return &step{deleteContent: content}
	}
	return nil // the driver removes the content's finalizer when it has deleted the data
}

// contentName returns the name of the content that a snapshot has or will have.
func contentName(snapshot *snapshotv1.VolumeSnapshot) string {
	return ptr.Deref(snapshot.Spec.Source.VolumeSnapshotContentName, "snapcontent-"+string(snapshot.UID))
}

// sourceClaim returns the name of a snapshot's claim. It is empty for a pre-provisioned snapshot.
func sourceClaim(snapshot *snapshotv1.VolumeSnapshot) string {
	return ptr.Deref(snapshot.Spec.Source.PersistentVolumeClaimName, "")
}

// readsClaim reports whether a snapshot still needs its source claim.
func readsClaim(snapshot *snapshotv1.VolumeSnapshot) bool {
	return sourceClaim(snapshot) != "" && !ready(snapshot)
}

// restoredSnapshot returns the name of the snapshot that a pending claim is to be filled from, if any.
func restoredSnapshot(claim *corev1.PersistentVolumeClaim) string {
	source := claim.Spec.DataSource // the API server sets it from dataSourceRef
	if claim.Status.Phase != corev1.ClaimPending || source == nil || source.Kind != "VolumeSnapshot" || ptr.Deref(source.APIGroup, "") != snapshotv1.GroupName {
		return ""
	}
	return source.Name
}

func statusOf(snapshot *snapshotv1.VolumeSnapshot) snapshotv1.VolumeSnapshotStatus {
	return ptr.Deref(snapshot.Status, snapshotv1.VolumeSnapshotStatus{})
}

func ready(snapshot *snapshotv1.VolumeSnapshot) bool {
	return ptr.Deref(statusOf(snapshot).ReadyToUse, false)
}

func errorOf(status snapshotv1.VolumeSnapshotStatus) string {
	if status.Error == nil {
		return ""
	}
	return ptr.Deref(status.Error.Message, "")
}

type object[T any] interface {
	metav1.Object
	DeepCopy() T
}

// withFinalizer returns a copy of o that has the finalizer.
func withFinalizer[T object[T]](o T, finalizer string) T {
	o = o.DeepCopy()
	if !slices.Contains(o.GetFinalizers(), finalizer) {
		o.SetFinalizers(append(o.GetFinalizers(), finalizer))
	}
	return o
}

// withoutFinalizers returns a copy of o that has none of the finalizers.
func withoutFinalizers[T object[T]](o T, finalizers ...string) T {
	o = o.DeepCopy()
	o.SetFinalizers(slices.DeleteFunc(o.GetFinalizers(), func(f string) bool { return slices.Contains(finalizers, f) }))
	return o
}
