package persistent

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"

	"github.com/xebec-io/xebec/kubelet/internal/csi"
)

// annotationNoNodeExpansion is set on a claim by a resizer whose driver needs no call on the nodes.
const annotationNoNodeExpansion = "volume.kubernetes.io/node-expansion-not-required"

// pendingSize returns the size to which the node should expand a volume now. claim may be nil.
//
// The resizer first expands the volume, and then hands over to the node with the status
// NodeResizePending. The node sets NodeResizeInProgress, calls the driver, and finally stores the
// new capacity and clears the status.
func (m *Manager) pendingSize(ctx context.Context, v *volume, claim *corev1.PersistentVolumeClaim) (size resource.Quantity, ok bool) {
	if claim == nil || !v.Expandable || v.ReadOnly {
		return size, false
	}
	switch s := &claim.Status; {
	case nodesTurn(s):
		size = *s.AllocatedResources.Storage()
	case resizeStatus(s) != "":
		return size, false
	case s.AllocatedResources == nil && hasCondition(s, corev1.PersistentVolumeClaimFileSystemResizePending):
		// An older resizer only sets the condition, and the size is that of the volume.
		ctx, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		pv, err := m.cfg.Client.CoreV1().PersistentVolumes().Get(ctx, v.Name, metav1.GetOptions{})
		if err != nil {
			return size, false // Refresh tries again.
		}
		size = *pv.Spec.Capacity.Storage()
	case s.Capacity.Storage().Cmp(v.Size) > 0 && slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteMany) &&
		!metav1.HasAnnotation(claim.ObjectMeta, annotationNoNodeExpansion):
		size = *s.Capacity.Storage() // Another node has finished first, and this one must follow.
	}
	return size, size.Sign() > 0 && !size.Equal(v.refusedSize)
}

func resizeStatus(s *corev1.PersistentVolumeClaimStatus) corev1.ClaimResourceStatus {
	return s.AllocatedResourceStatuses[corev1.ResourceStorage]
}

func nodesTurn(s *corev1.PersistentVolumeClaimStatus) bool {
	return resizeStatus(s) == corev1.PersistentVolumeClaimNodeResizePending || resizeStatus(s) == corev1.PersistentVolumeClaimNodeResizeInProgress
}

func hasCondition(s *corev1.PersistentVolumeClaimStatus, kind corev1.PersistentVolumeClaimConditionType) bool {
	return slices.ContainsFunc(s.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool { return c.Type == kind })
}

// expand grows the volume and updates the claim. It returns an error only if a retry may help.
func (m *Manager) expand(ctx context.Context, t *turn, pod *corev1.Pod, v *volume, claim *corev1.PersistentVolumeClaim, size resource.Quantity) error {
	setStatus := func(s *corev1.PersistentVolumeClaimStatus, to corev1.ClaimResourceStatus) {
		if nodesTurn(s) {
			s.AllocatedResourceStatuses[corev1.ResourceStorage] = to
		}
	}
	claim, err := m.updateClaim(ctx, claim, func(s *corev1.PersistentVolumeClaimStatus) {
		setStatus(s, corev1.PersistentVolumeClaimNodeResizeInProgress)
	})
	if err != nil {
		return err
	}
	call := *v // The call may outlive this function.
	failure := t.do(ctx, m.cfg.CallTimeout, func(ctx context.Context) error { return m.backend(&call).expand(ctx, &call, size) })
	if failure == nil {
		if _, err := m.updateClaim(ctx, claim, func(s *corev1.PersistentVolumeClaimStatus) { finishExpansion(s, size) }); err != nil {
			return err
		}
		m.update(v, func(p *progress) { p.Size, p.expandError = size, false })
		m.usage.expire(v)
		message := fmt.Sprintf("MountVolume.NodeExpandVolume succeeded for volume %q on node %s", v.Name, m.cfg.Node().Name)
		m.cfg.Event(pod, corev1.EventTypeNormal, "FileSystemResizeSuccessful", message)
		m.cfg.Event(claim, corev1.EventTypeNormal, "FileSystemResizeSuccessful", message)
		return nil
	}
	if possiblyDone(failure) || errors.Is(failure, csi.ErrNotRegistered) {
		return fmt.Errorf("MountVolume.NodeExpandVolume failed: %w", failure)
	}

	code, message := status.Code(failure), "MountVolume.NodeExpandVolume failed: "+failure.Error()
	// If the user has asked for another size after a failure, the resizer must get the claim back.
	infeasible := code == codes.InvalidArgument || code == codes.OutOfRange || code == codes.NotFound ||
		v.expandError && !claim.Spec.Resources.Requests.Storage().Equal(size)
	if code == codes.FailedPrecondition {
		message = "The volume cannot be expanded while it is in use, so restart its pods: " + failure.Error()
	}
	_, err = m.updateClaim(ctx, claim, func(s *corev1.PersistentVolumeClaimStatus) {
		if infeasible {
			setStatus(s, corev1.PersistentVolumeClaimNodeResizeInfeasible)
		}
		setResizeError(s, message)
	})
	// Without a status, nothing in the claim would stop the retries of an infeasible size.
	refused := err == nil && (code == codes.FailedPrecondition || infeasible && !nodesTurn(&claim.Status))
	m.update(v, func(p *progress) {
		if p.expandError = true; refused {
			p.refusedSize = size
		}
	})
	if err != nil || !infeasible && !refused {
		return errors.Join(errors.New(message), err)
	}
	m.cfg.Event(pod, corev1.EventTypeWarning, "VolumeResizeFailed", message)
	m.cfg.Event(claim, corev1.EventTypeWarning, "VolumeResizeFailed", message)
	return nil
}

// finishExpansion stores the new capacity. It leaves the rest alone if the next expansion has begun.
func finishExpansion(s *corev1.PersistentVolumeClaimStatus, size resource.Quantity) {
	if s.Capacity == nil {
		s.Capacity = corev1.ResourceList{}
	}
	if s.Capacity.Storage().Cmp(size) < 0 {
		s.Capacity[corev1.ResourceStorage] = size
	}
	if resizeStatus(s) != "" && !(nodesTurn(s) && s.AllocatedResources.Storage().Equal(size)) {
		return
	}
	delete(s.AllocatedResourceStatuses, corev1.ResourceStorage)
	s.Conditions = slices.DeleteFunc(s.Conditions, func(c corev1.PersistentVolumeClaimCondition) bool {
		return slices.Contains([]corev1.PersistentVolumeClaimConditionType{
			corev1.PersistentVolumeClaimResizing, corev1.PersistentVolumeClaimFileSystemResizePending,
			corev1.PersistentVolumeClaimControllerResizeError, corev1.PersistentVolumeClaimNodeResizeError,
		}, c.Type)
	})
}

func setResizeError(s *corev1.PersistentVolumeClaimStatus, message string) {
	for i := range s.Conditions {
		if c := &s.Conditions[i]; c.Type == corev1.PersistentVolumeClaimNodeResizeError {
			c.Message = message
			return
		}
	}
	s.Conditions = append(s.Conditions, corev1.PersistentVolumeClaimCondition{
		Type: corev1.PersistentVolumeClaimNodeResizeError, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now(), Message: message,
	})
}

// updateClaim changes a claim's status, and returns the result. After a conflict it applies the
// change to the current claim.
func (m *Manager) updateClaim(ctx context.Context, claim *corev1.PersistentVolumeClaim, change func(*corev1.PersistentVolumeClaimStatus)) (*corev1.PersistentVolumeClaim, error) {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	client := m.cfg.Client.CoreV1().PersistentVolumeClaims(claim.Namespace)
	err := retry.RetryOnConflict(retry.DefaultRetry, func() error {
		changed := claim.DeepCopy()
		if change(&changed.Status); equality.Semantic.DeepEqual(changed.Status, claim.Status) {
			return nil
		}
		stored, err := client.UpdateStatus(ctx, changed, metav1.UpdateOptions{})
		if err == nil {
			claim = stored
		} else if apierrors.IsConflict(err) {
			if current, err := client.Get(ctx, claim.Name, metav1.GetOptions{}); err == nil && current.UID == claim.UID {
				claim = current
			}
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("update the status of claim %s: %w", claim.Name, err)
	}
	return claim, nil
}
