package sidecar

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
	storagehelpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
)

// maxVolunteerDelay spreads the claims that have no node yet over the nodes.
const maxVolunteerDelay = 300 * time.Millisecond

func awaitsVolume(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Spec.VolumeName == "" && claim.DeletionTimestamp == nil && claim.Annotations[storagehelpers.AnnStorageProvisioner] == driver.Name
}

func (s *sidecar) claimChanged(claim *corev1.PersistentVolumeClaim) {
	key, node := cache.MetaObjectToName(claim), claim.Annotations[storagehelpers.AnnSelectedNode]
	switch {
	case !awaitsVolume(claim) && !awaitsExpansion(claim):
	case node == s.Node:
		s.claims.Add(key)
	case node == "":
		s.claims.AddAfter(key, rand.N(maxVolunteerDelay))
	case awaitsExpansion(claim):
		s.claims.AddAfter(key, standbyDelay())
	}
}

// provision creates the volume and the PersistentVolume of a claim, if that is this node's job.
func (s *sidecar) provision(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	selected := claim.Annotations[storagehelpers.AnnSelectedNode]
	if selected != "" && selected != s.Node || hasPopulator(claim) {
		return nil
	}
	class, err := s.k.StorageV1().StorageClasses().Get(ctx, storagehelpers.GetPersistentVolumeClaimClass(claim), metav1.GetOptions{})
	if err != nil || class.Provisioner != driver.Name {
		return err
	}
	if selected == "" {
		return s.volunteer(ctx, claim, class)
	}
	if _, err := s.k.CoreV1().PersistentVolumes().Get(ctx, VolumeName(claim.UID), metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		return err // Only the binding is left, which is the binder's job.
	}
	request, err := CreateRequest(claim, class)
	if err != nil {
		return err
	}
	var sourceNode string
	if request.VolumeContentSource, sourceNode, err = s.resolveSource(ctx, claim); err != nil {
		return err
	}
	if sourceNode != "" && sourceNode != s.Node {
		node, err := s.k.CoreV1().Nodes().Get(ctx, sourceNode, metav1.GetOptions{})
		if err != nil {
			return fmt.Errorf("the data source is on node %s: %w", sourceNode, err)
		} else if !storageclass.Allows(class.AllowedTopologies, node.Labels) {
			return fmt.Errorf("the data source is on node %s, which the allowedTopologies of class %s exclude: use another class", sourceNode, class.Name)
		}
		// The scheduler does not know where a source is, but it follows this annotation.
		s.events.Eventf(claim, corev1.EventTypeNormal, "Provisioning", "The data source is on node %s, so the volume is created there", sourceNode)
		return s.selectNode(ctx, claim, sourceNode)
	}

	volume, err := s.createVolume(ctx, claim, request)
	if driver.Code(err) == codes.ResourceExhausted && sourceNode == "" {
		// Without the annotation, the scheduler or the other nodes try again.
		return errors.Join(fmt.Errorf("node %s: %w", s.Node, err), ignoreConflict(s.selectNode(ctx, claim, "")))
	} else if err != nil {
		return err
	}
	pv := NewVolume(claim, class, volume, s.Node)
	if _, err := s.k.CoreV1().PersistentVolumes().Create(ctx, pv, metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create PersistentVolume %s: %w", pv.Name, err)
	}
	s.events.Eventf(claim, corev1.EventTypeNormal, "ProvisioningSucceeded", "Provisioned volume %s", pv.Name)
	return s.intents.remove(claim.UID)
}

func (s *sidecar) createVolume(ctx context.Context, claim *corev1.PersistentVolumeClaim, request *csi.CreateVolumeRequest) (*csi.Volume, error) {
	if err := s.intents.add(claim); err != nil {
		return nil, err
	}
	defer s.capacity.refresh()
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	response, err := s.Driver.CreateVolume(ctx, request)
	return response.GetVolume(), err
}

// volunteer selects this node for a claim of a class with immediate binding, if the node is suitable.
// Of the nodes that try, one succeeds.
func (s *sidecar) volunteer(ctx context.Context, claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) error {
	if ptr.Deref(class.VolumeBindingMode, "") == storagev1.VolumeBindingWaitForFirstConsumer {
		return nil
	}
	node, err := s.k.CoreV1().Nodes().Get(ctx, s.Node, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if node.Spec.Unschedulable || !storageclass.Allows(class.AllowedTopologies, node.Labels) {
		if time.Since(claim.CreationTimestamp.Time) > time.Minute {
			s.events.Eventf(claim, corev1.EventTypeWarning, "ProvisioningFailed",
				"No node has taken the claim. Node %s is cordoned, or outside the allowedTopologies of class %s", s.Node, class.Name)
		}
		s.claims.AddAfter(cache.MetaObjectToName(claim), standbyDelay())
		return nil
	}
	capacity, err := s.Driver.GetCapacity(ctx, &csi.GetCapacityRequest{Parameters: class.Parameters})
	if err != nil {
		return err
	}
	if size := claim.Spec.Resources.Requests.Storage(); size.CmpInt64(capacity.AvailableCapacity) > 0 {
		return fmt.Errorf("the claim asks for %s, and node %s has %s free for volumes: ask for less, or free space on a node",
			size, s.Node, pool.FormatBytes(capacity.AvailableCapacity))
	}
	return s.selectNode(ctx, claim, s.Node)
}

func (s *sidecar) selectNode(ctx context.Context, claim *corev1.PersistentVolumeClaim, node string) error {
	claim = claim.DeepCopy()
	if claim.Annotations[storagehelpers.AnnSelectedNode] = node; node == "" {
		delete(claim.Annotations, storagehelpers.AnnSelectedNode)
	}
	_, err := s.k.CoreV1().PersistentVolumeClaims(claim.Namespace).Update(ctx, claim, metav1.UpdateOptions{})
	return err
}

func ignoreConflict(err error) error {
	if apierrors.IsConflict(err) {
		return nil
	}
	return err
}
