package sidecar

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const (
	contentFinalizer = "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"
	// beingDeleted is set by the snapshot controller when a content is no longer needed.
	beingDeleted = "snapshot.storage.kubernetes.io/volumesnapshot-being-deleted"

	// apiCheckInterval is how often a cluster without the snapshot API is asked for it.
	apiCheckInterval = 30 * time.Second
)

// watchContents follows the VolumeSnapshotContents, once the cluster has that resource.
func (s *sidecar) watchContents(ctx context.Context) error {
	backoff := wait.Backoff{First: time.Second, Max: apiCheckInterval}
	for {
		if _, err := s.snapshots.VolumeSnapshotContents().List(ctx, metav1.ListOptions{Limit: 1}); err == nil {
			break
		}
		if !backoff.Wait(ctx) {
			return nil
		}
	}
	return follow(ctx, s.watches.snapshots.RESTClient(), "volumesnapshotcontents", func(c *snapshotv1.VolumeSnapshotContent) {
		if s.handlesContent(c) && (c.DeletionTimestamp != nil || !isReady(c)) {
			s.contents.Add(c.Name)
		}
	})
}

// handlesContent reports whether a content is this node's. One that names no node can only fail, and
// any node may say so.
func (s *sidecar) handlesContent(c *snapshotv1.VolumeSnapshotContent) bool {
	id, _ := volumeid.Parse(ptr.Deref(c.Spec.Source.VolumeHandle, ptr.Deref(c.Spec.Source.SnapshotHandle, "")))
	return c.Spec.Driver == driver.Name && (id.Node == s.Node || id.Node == "")
}

func isReady(c *snapshotv1.VolumeSnapshotContent) bool {
	return c.Status != nil && ptr.Deref(c.Status.ReadyToUse, false)
}

func snapshotName(c *snapshotv1.VolumeSnapshotContent) string {
	return "snapshot-" + string(c.Spec.VolumeSnapshotRef.UID)
}

func (s *sidecar) syncContent(ctx context.Context, name string) error {
	contents := s.snapshots.VolumeSnapshotContents()
	c, err := contents.Get(ctx, name, metav1.GetOptions{})
	if err != nil || !s.handlesContent(c) {
		return ignoreNotFound(err)
	}
	reference := &corev1.ObjectReference{APIVersion: snapshotv1.SchemeGroupVersion.String(), Kind: "VolumeSnapshotContent", Name: c.Name, UID: c.UID}
	if c.DeletionTimestamp != nil && (c.Annotations[beingDeleted] != "" || c.Spec.VolumeSnapshotRef.UID == "") {
		return s.warn(reference, "SnapshotDeleteError", s.deleteSnapshot(ctx, c))
	}
	if isReady(c) {
		return nil
	}
	// Without the finalizer, a content that is deleted during the copy would leak its snapshot.
	if !slices.Contains(c.Finalizers, contentFinalizer) && c.DeletionTimestamp == nil {
		c.Finalizers = append(c.Finalizers, contentFinalizer)
		if c, err = contents.Update(ctx, c, metav1.UpdateOptions{}); err != nil {
			return ignoreNotFound(err)
		}
	}
	snapshot, err := s.findOrTakeSnapshot(ctx, c)
	switch {
	case err == nil:
		c.Status = &snapshotv1.VolumeSnapshotContentStatus{
			SnapshotHandle: &snapshot.SnapshotId, CreationTime: new(snapshot.CreationTime.AsTime().UnixNano()), RestoreSize: &snapshot.SizeBytes, ReadyToUse: new(true),
		}
	case ctx.Err() != nil, c.Status != nil && c.Status.Error != nil:
		// The error is written once. Each write would cause another attempt without back-off.
		return s.warn(reference, "SnapshotCreationFailed", err)
	default:
		c.Status = &snapshotv1.VolumeSnapshotContentStatus{
			ReadyToUse: new(false), Error: &snapshotv1.VolumeSnapshotError{Time: new(metav1.Now()), Message: new(err.Error())},
		}
	}
	_, statusErr := contents.UpdateStatus(ctx, c, metav1.UpdateOptions{})
	return errors.Join(s.warn(reference, "SnapshotCreationFailed", err), ignoreNotFound(statusErr))
}

func (s *sidecar) findOrTakeSnapshot(ctx context.Context, c *snapshotv1.VolumeSnapshotContent) (*csi.Snapshot, error) {
	if handle := c.Spec.Source.SnapshotHandle; handle != nil {
		found, err := s.Driver.ListSnapshots(ctx, &csi.ListSnapshotsRequest{SnapshotId: *handle})
		if err != nil {
			return nil, err
		} else if len(found.Entries) == 0 || *handle == "" {
			return nil, fmt.Errorf("there is no snapshot %q: a handle is NAME@NODE, where NAME is a directory in that node's pool", *handle)
		}
		return found.Entries[0].Snapshot, nil
	}
	request := &csi.CreateSnapshotRequest{Name: snapshotName(c), SourceVolumeId: ptr.Deref(c.Spec.Source.VolumeHandle, "")}
	if name := ptr.Deref(c.Spec.VolumeSnapshotClassName, ""); name != "" {
		class, err := s.snapshots.VolumeSnapshotClasses().Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return nil, err
		}
		request.Parameters = class.Parameters
	}
	defer s.capacity.refresh()
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	response, err := s.Driver.CreateSnapshot(ctx, request)
	return response.GetSnapshot(), err
}

func (s *sidecar) deleteSnapshot(ctx context.Context, c *snapshotv1.VolumeSnapshotContent) error {
	if !slices.Contains(c.Finalizers, contentFinalizer) {
		return nil
	}
	// The status has no handle if the process died right after the copy, so it is derived again.
	handle := ptr.Deref(c.Spec.Source.SnapshotHandle, volumeid.ID{Name: snapshotName(c), Node: s.Node}.String())
	if c.Spec.DeletionPolicy == snapshotv1.VolumeSnapshotContentDelete && handle != "" {
		if _, err := s.Driver.DeleteSnapshot(ctx, &csi.DeleteSnapshotRequest{SnapshotId: handle}); err != nil {
			return err
		}
		s.capacity.refresh()
	}
	c.Finalizers = slices.DeleteFunc(c.Finalizers, func(f string) bool { return f == contentFinalizer })
	_, err := s.snapshots.VolumeSnapshotContents().Update(ctx, c, metav1.UpdateOptions{})
	return ignoreNotFound(err)
}
