package sidecar

import (
	"context"
	"errors"
	"slices"

	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// awaitsExpansion reports whether a claim asks for more than it has, and the kubelet is not next.
func awaitsExpansion(claim *corev1.PersistentVolumeClaim) bool {
	requested := claim.Spec.Resources.Requests.Storage()
	if claim.Status.Phase != corev1.ClaimBound || requested.Cmp(*claim.Status.Capacity.Storage()) <= 0 {
		return false
	}
	switch claim.Status.AllocatedResourceStatuses[corev1.ResourceStorage] {
	case corev1.PersistentVolumeClaimNodeResizePending, corev1.PersistentVolumeClaimNodeResizeInProgress:
		return false
	case corev1.PersistentVolumeClaimNodeResizeInfeasible:
		return !requested.Equal(*claim.Status.AllocatedResources.Storage())
	}
	return true
}

// expand raises the size of a claim's volume. After a failure the user may lower the request again.
func (s *sidecar) expand(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	pv, err := s.boundVolume(ctx, claim)
	if id, ours := idOf(pv); !ours || !s.reaches(id) {
		return err
	}
	claims, size := s.k.CoreV1().PersistentVolumeClaims(claim.Namespace), *claim.Spec.Resources.Requests.Storage()
	status := &claim.Status
	if status.AllocatedResourceStatuses[corev1.ResourceStorage] != corev1.PersistentVolumeClaimControllerResizeInProgress || !size.Equal(*status.AllocatedResources.Storage()) {
		status.AllocatedResources = corev1.ResourceList{corev1.ResourceStorage: size}
		setResizeState(status, corev1.PersistentVolumeClaimControllerResizeInProgress, condition(corev1.PersistentVolumeClaimResizing, ""))
		if claim, err = claims.UpdateStatus(ctx, claim, metav1.UpdateOptions{}); err != nil {
			return err
		}
		status = &claim.Status
	}

	defer s.capacity.refresh()
	response, err := s.Driver.ControllerExpandVolume(ctx, &csi.ControllerExpandVolumeRequest{
		VolumeId: pv.Spec.CSI.VolumeHandle, CapacityRange: &csi.CapacityRange{RequiredBytes: bytesOf(&size)},
	})
	if err != nil {
		// The condition is written once. Each write would cause another attempt without back-off.
		if slices.ContainsFunc(status.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool {
			return c.Type == corev1.PersistentVolumeClaimControllerResizeError
		}) {
			return err
		}
		status.Conditions = append(status.Conditions, condition(corev1.PersistentVolumeClaimControllerResizeError, err.Error()))
		_, statusErr := claims.UpdateStatus(ctx, claim, metav1.UpdateOptions{})
		return errors.Join(err, ignoreConflict(statusErr))
	}
	size = *resource.NewQuantity(response.CapacityBytes, resource.BinarySI)
	if size.Cmp(*pv.Spec.Capacity.Storage()) > 0 {
		pv.Spec.Capacity[corev1.ResourceStorage] = size
		if _, err := s.k.CoreV1().PersistentVolumes().Update(ctx, pv, metav1.UpdateOptions{}); err != nil {
			return err
		}
	}

	reason, message := "VolumeResizeSuccessful", "The volume has "+size.String()
	if response.NodeExpansionRequired {
		reason, message = "FileSystemResizeRequired", "The volume has "+size.String()+", and the node grows its file system while a pod uses it"
		setResizeState(status, corev1.PersistentVolumeClaimNodeResizePending, condition(corev1.PersistentVolumeClaimFileSystemResizePending, message))
	} else {
		status.Capacity[corev1.ResourceStorage] = size
		setResizeState(status, "")
	}
	if _, err := claims.UpdateStatus(ctx, claim, metav1.UpdateOptions{}); err != nil {
		return err
	}
	s.events.Event(claim, corev1.EventTypeNormal, reason, message)
	return nil
}

var resizeConditions = []corev1.PersistentVolumeClaimConditionType{
	corev1.PersistentVolumeClaimResizing, corev1.PersistentVolumeClaimFileSystemResizePending,
	corev1.PersistentVolumeClaimControllerResizeError, corev1.PersistentVolumeClaimNodeResizeError,
}

// setResizeState replaces the state of an expansion and its conditions. An empty state ends it.
func setResizeState(status *corev1.PersistentVolumeClaimStatus, state corev1.ClaimResourceStatus, conditions ...corev1.PersistentVolumeClaimCondition) {
	status.AllocatedResourceStatuses = nil
	if state != "" {
		status.AllocatedResourceStatuses = map[corev1.ResourceName]corev1.ClaimResourceStatus{corev1.ResourceStorage: state}
	}
	others := slices.DeleteFunc(status.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool { return slices.Contains(resizeConditions, c.Type) })
	status.Conditions = append(others, conditions...)
}

func condition(t corev1.PersistentVolumeClaimConditionType, message string) corev1.PersistentVolumeClaimCondition {
	return corev1.PersistentVolumeClaimCondition{Type: t, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now(), Message: message}
}
