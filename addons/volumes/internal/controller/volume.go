package controller

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	storagehelpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/addons/volumes/internal/sidecar"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/consumers"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// volume is a claim with its local volume.
type volume struct {
	claim *corev1.PersistentVolumeClaim
	pv    *corev1.PersistentVolume // nil while the claim is pending
	class *storagev1.StorageClass  // nil if it does not exist
}

// load reads a claim that is pending or has a local volume.
func (c *controller) load(ctx context.Context, namespace, name string) (v volume, err error) {
	if v.claim, err = c.k.CoreV1().PersistentVolumeClaims(namespace).Get(ctx, name, metav1.GetOptions{}); err != nil {
		return v, rejectMissing(err)
	}
	if name := storagehelpers.GetPersistentVolumeClaimClass(v.claim); name != "" {
		if v.class, err = c.k.StorageV1().StorageClasses().Get(ctx, name, metav1.GetOptions{}); apierrors.IsNotFound(err) {
			v.class = nil
		} else if err != nil {
			return v, err
		}
	}
	if v.claim.Spec.VolumeName == "" {
		return v, nil
	}
	if v.pv, err = c.k.CoreV1().PersistentVolumes().Get(ctx, v.claim.Spec.VolumeName, metav1.GetOptions{}); err != nil {
		return v, rejectMissing(err)
	}
	return v, v.checkBound()
}

// checkBound also checks the volume's side, because a claim can name any volume.
func (v volume) checkBound() error {
	switch {
	case v.pv == nil || v.pv.Spec.ClaimRef == nil || v.pv.Spec.ClaimRef.UID != v.claim.UID:
		return rejectf("claim %s has no volume yet: see `xebec why -n %s pvc/%[1]s`", v.claim.Name, v.claim.Namespace)
	case v.node() == "":
		return rejectf("claim %s has no local volume of %s: use the tools of its driver or its NFS server", v.claim.Name, volumeid.Driver)
	}
	return nil
}

func nodeOf(handle string) string {
	id, _ := volumeid.Parse(handle)
	return id.Node
}

// handleFor returns the handle of the volume that a move or a standby makes.
func handleFor(object types.UID, node string) string {
	return volumeid.ID{Name: sidecar.VolumeName(object), Node: node}.String()
}

// copyOf returns the handle that a volume has before it is committed.
func copyOf(handle string) string {
	id, _ := volumeid.Parse(handle)
	id.Name += transfer.CopySuffix
	return id.String()
}

func isBlock(mode *corev1.PersistentVolumeMode) bool {
	return ptr.Deref(mode, "") == corev1.PersistentVolumeBlock
}

func (v volume) node() string { return volumeapi.NodeOf(v.pv) }
func (v volume) block() bool  { return isBlock(v.claim.Spec.VolumeMode) }

func (v volume) size() *resource.Quantity {
	if v.pv == nil {
		return v.claim.Spec.Resources.Requests.Storage()
	}
	return v.pv.Spec.Capacity.Storage()
}

// checkSize bounds what a node can put on the target, or reserve on another node. A directory may
// outgrow its claim, so the bound is wide.
func (v volume) checkSize(bytes int64) error {
	const factor, slack = 10, 1 << 30
	if request := v.claim.Spec.Resources.Requests.Storage(); request.CmpInt64((bytes-slack)/factor) < 0 {
		return rejectf("the volume has over %d times the %s of its claim: expand the claim", factor, request)
	}
	return nil
}

func (v volume) policy() (volumeapi.Policy, error) {
	return volumeapi.PolicyOf(cmp.Or(v.class, &storagev1.StorageClass{}).Annotations, v.claim.Annotations)
}

func (v volume) source(peer string) transfer.Volume {
	return transfer.Volume{Handle: volumeapi.HandleOf(v.pv), Block: v.block(), MountOptions: v.pv.Spec.MountOptions, Peer: peer}
}

// prepare makes sure that there is a copy of the volume's size, in v.class, which can become handle.
func (c *controller) prepare(ctx context.Context, v volume, handle, peer string) (*transfer.Link, error) {
	link := &transfer.Link{Client: c.drivers, To: transfer.Volume{Handle: copyOf(handle), Block: v.block()}}
	claim := v.claim.DeepCopy()
	if v.pv != nil {
		link.From, claim.Spec.Selector, claim.Spec.Resources.Requests = v.source(peer), nil, v.pv.Spec.Capacity
	}
	request, err := sidecar.CreateRequest(claim, v.class)
	if err = cmp.Or(err, v.checkSize(request.GetCapacityRange().GetRequiredBytes())); err != nil {
		return nil, transfer.Reject(err)
	}
	body, err := proto.Marshal(request)
	if err == nil {
		link.Copy, err = c.drivers.Do(ctx, transfer.Prepare, transfer.Request{Volume: link.To}, bytes.NewReader(body))
	}
	return link, err
}

// podsOf returns the pods that use a claim and have not ended: all, or those of one node.
func (c *controller) podsOf(ctx context.Context, claim *corev1.PersistentVolumeClaim, node string) ([]corev1.Pod, error) {
	list, err := c.k.CoreV1().Pods(claim.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(list.Items, func(p corev1.Pod) bool {
		return hasEnded(&p) || node != "" && p.Spec.NodeName != node || !slices.Contains(consumers.Claims(&p), claim.Name)
	}), nil
}

func hasEnded(p *corev1.Pod) bool {
	return p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
}

// released returns a PersistentVolume for data that a claim no longer needs. Its reference has the UID
// of the move or standby, so that no claim binds to it.
func released(by metav1.Object, claim, handle string) *corev1.PersistentVolume {
	return &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{
			Name: volumeapi.ReleasedName(by), Annotations: map[string]string{storagehelpers.AnnDynamicallyProvisioned: volumeid.Driver},
		},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:               corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1")},
			AccessModes:            []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			PersistentVolumeSource: corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{Driver: volumeid.Driver, VolumeHandle: handle}},
			ClaimRef:               &corev1.ObjectReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Namespace: by.GetNamespace(), Name: claim, UID: by.GetUID()},
			NodeAffinity:           sidecar.NodeAffinity(nodeOf(handle)),

			PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimRetain,
		},
	}
}

// discard has a node delete a volume or a copy.
func (c *controller) discard(ctx context.Context, by metav1.Object, claim, handle string) error {
	if _, err := c.k.CoreV1().Nodes().Get(ctx, nodeOf(handle), metav1.GetOptions{}); err != nil {
		return ignoreNotFound(err) // `xebec reset` lists what is left on a removed host.
	}
	pv := released(by, claim, handle)
	pv.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimDelete
	_, err := c.k.CoreV1().PersistentVolumes().Create(ctx, pv, metav1.CreateOptions{})
	return ignoreExists(err)
}
