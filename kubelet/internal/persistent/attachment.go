package persistent

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// ErrAttachLimit means that the node has no room for another volume of a driver whose limit can
// change. The pod should fail, so that its replacement goes to another node.
var ErrAttachLimit = errors.New("the node has reached its volume attachment limit")

// InUse returns the node's status.volumesInUse, which the caller is about to write. The controller
// does not detach these volumes.
func (m *Manager) InUse() []corev1.UniqueVolumeName {
	m.mu.Lock()
	defer m.mu.Unlock()
	var names []corev1.UniqueVolumeName
	for _, v := range m.findLocked(func(v *volume) bool { return v.Attachable }) {
		names = append(names, corev1.UniqueVolumeName(v.ID))
	}
	slices.Sort(names)
	if names = slices.Compact(names); !slices.Equal(names, m.reported) {
		m.reported = slices.Clone(names)
		m.broadcastLocked()
	}
	return names
}

// awaitAttachment reports the volume as in use, waits until it is attached, and sets its publish
// context.
//
// The controller takes a volume out of the node's volumesAttached before it detaches it. A Node
// that has the volume in both lists therefore proves that no detach is under way.
func (m *Manager) awaitAttachment(ctx context.Context, v *volume) error {
	name, source := corev1.UniqueVolumeName(v.ID), v.Spec.CSI
	attachmentName := m.attachmentName(v)
	return m.await(ctx, m.cfg.CallTimeout/4, func() (again bool, _ error) {
		node := m.cfg.Node()
		m.mu.Lock()
		reported := slices.Contains(m.reported, name)
		m.mu.Unlock()
		if !reported || !slices.Contains(node.Status.VolumesInUse, name) {
			m.cfg.ReportInUse()
			return true, errors.New("the node's status does not list the volume as in use yet")
		}
		call, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		attachment, err := m.cfg.Client.StorageV1().VolumeAttachments().Get(call, attachmentName, metav1.GetOptions{})
		switch {
		case apierrors.IsNotFound(err) || apierrors.IsForbidden(err): // A node may read only those that exist.
			return true, fmt.Errorf("PersistentVolume %s is not attached to this node: check whether another node still uses it", v.Name)
		case err != nil:
			return true, fmt.Errorf("get VolumeAttachment %s: %w", attachmentName, err)
		case attachment.DeletionTimestamp != nil:
			return true, fmt.Errorf("VolumeAttachment %s is being deleted", attachmentName)
		case !attachment.Status.Attached && attachment.Status.AttachError != nil:
			failure := attachment.Status.AttachError
			if ptr.Deref(failure.ErrorCode, 0) == int32(codes.ResourceExhausted) && m.limitChanged(ctx, source.Driver) {
				return false, fmt.Errorf("%w: %s", ErrAttachLimit, failure.Message)
			}
			return false, fmt.Errorf("attach PersistentVolume %s: %s", v.Name, failure.Message)
		case !attachment.Status.Attached || !slices.ContainsFunc(node.Status.VolumesAttached, func(a corev1.AttachedVolume) bool { return a.Name == name }):
			return true, fmt.Errorf("VolumeAttachment %s is not attached yet: check the attacher of driver %s", attachmentName, source.Driver)
		}
		m.update(v, func(p *progress) { p.PublishContext = attachment.Status.AttachmentMetadata })
		return false, nil
	})
}

func (m *Manager) attachmentName(v *volume) string {
	return fmt.Sprintf("csi-%x", sha256.Sum256([]byte(v.Spec.CSI.VolumeHandle+v.Spec.CSI.Driver+m.cfg.Node().Name)))
}

// limitChanged reports whether a driver's limit is one that changes, and if so republishes it.
func (m *Manager) limitChanged(ctx context.Context, driver string) bool {
	spec, err := m.cfg.Drivers.Spec(ctx, driver)
	if err != nil || spec.NodeAllocatableUpdatePeriodSeconds == nil {
		return false
	}
	_ = m.cfg.Drivers.RefreshLimit(ctx, driver) // The periodic update tries again, and logs.
	return true
}
