// Package attach attaches CSI volumes to the nodes of their pods and detaches them again. It creates
// and deletes VolumeAttachment objects, which the external-attacher of a driver acts on, and lists
// the attached volumes in each node's status.volumesAttached.
//
// A kubelet adds a volume to status.volumesInUse before it looks for it in volumesAttached and mounts
// it. The controller removes a volume from volumesAttached, on the condition that the node is
// unchanged, before it detaches it. So one of the two always sees the other, and a mounted volume is
// detached only from a node that is out of service, or not ready after a wait of six minutes.
//
// All state is in the API except the start of that wait, which begins again with a new leader.
package attach

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/xebec-io/xebec/controllers/pod"
	"github.com/xebec-io/xebec/internal/kube/condition"
)

// unmountTimeout is how long a node that is not ready may keep a volume that no pod on it needs.
const unmountTimeout = 6 * time.Minute

// volume identifies a volume on the storage system. Several PersistentVolumes may refer to it.
type volume struct{ driver, handle string }

const namePrefix = "kubernetes.io/csi/"

// uniqueName returns the name of the volume in a node's status.
func (v volume) uniqueName() corev1.UniqueVolumeName {
	return corev1.UniqueVolumeName(namePrefix + v.driver + "^" + v.handle)
}

// parseUniqueName is the inverse of uniqueName. ok is false for a volume of another plugin.
func parseUniqueName(name corev1.UniqueVolumeName) (v volume, ok bool) {
	rest, isCSI := strings.CutPrefix(string(name), namePrefix)
	v.driver, v.handle, ok = strings.Cut(rest, "^")
	return v, ok && isCSI
}

// attachmentName returns the name under which kubelets look for the VolumeAttachment.
func (v volume) attachmentName(node string) string {
	return fmt.Sprintf("csi-%x", sha256.Sum256([]byte(v.handle+v.driver+node)))
}

// owns reports whether a is an attachment of the volume, even if its PersistentVolume is gone.
func (v volume) owns(a *storagev1.VolumeAttachment) bool {
	return a.Spec.Attacher == v.driver && a.Name == v.attachmentName(a.Spec.NodeName)
}

// state is that of one volume on one node.
type state struct {
	volume     volume
	nodeName   string
	node       *corev1.Node                // nil if it does not exist
	attachment *storagev1.VolumeAttachment // nil if it does not exist

	pods      []*corev1.Pod                 // on this node that need the volume attached
	source    *corev1.PersistentVolume      // by which pods refer to the volume; nil without pods
	elsewhere []*storagev1.VolumeAttachment // of the volume to other nodes
	unneeded  time.Duration                 // since pods became empty
}

type action int

const (
	none     action = iota
	attach          // create the VolumeAttachment
	report          // add the volume to volumesAttached
	withdraw        // remove it from there
	detach          // delete the VolumeAttachment
)

// plan returns the next action for a volume on a node.
func plan(s state) action {
	needed := len(s.pods) > 0
	live := s.attachment != nil && s.attachment.DeletionTimestamp == nil
	attached := live && s.attachment.Status.Attached
	reported := s.node != nil && slices.ContainsFunc(s.node.Status.VolumesAttached, func(a corev1.AttachedVolume) bool { return a.Name == s.volume.uniqueName() })
	leaves := !needed && live && (!s.mayBeMounted() || s.forced())
	switch {
	case reported && (!attached || leaves):
		return withdraw
	case leaves:
		return detach
	case !needed || s.node == nil:
		return none
	case s.attachment == nil && !s.blocked():
		return attach
	case attached && !reported:
		return report
	}
	return none
}

// settled reports whether the volume is needed and attached, so that nothing waits for a timer.
func (s state) settled() bool {
	return len(s.pods) > 0 && s.node != nil && s.attachment != nil && s.attachment.Status.Attached && s.attachment.DeletionTimestamp == nil
}

// mayBeMounted is true for a deleted node as well, because its machine may still be running.
func (s state) mayBeMounted() bool {
	return s.node == nil || slices.Contains(s.node.Status.VolumesInUse, s.volume.uniqueName())
}

// forced reports whether a volume is detached without waiting for the node to unmount it.
func (s state) forced() bool {
	return outOfService(s.node) || !ready(s.node) && s.unneeded >= unmountTimeout
}

// blocked reports whether the volume can be on one node only and is not yet detached from another.
func (s state) blocked() bool {
	modes := s.source.Spec.AccessModes
	return len(s.elsewhere) > 0 && !slices.Contains(modes, corev1.ReadWriteMany) && !slices.Contains(modes, corev1.ReadOnlyMany)
}

func outOfService(node *corev1.Node) bool {
	return node != nil && slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
}

func ready(node *corev1.Node) bool {
	return node != nil && condition.NodeReady(node)
}

// needsVolumes reports whether a pod is on a node and has containers that run or will run.
func needsVolumes(p *corev1.Pod) bool {
	if p == nil || p.Spec.NodeName == "" || pod.Terminal(p) {
		return false
	}
	mayRun := func(c corev1.ContainerStatus) bool { return c.State.Terminated == nil && c.State.Waiting == nil }
	return p.DeletionTimestamp == nil ||
		slices.ContainsFunc(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses, p.Status.EphemeralContainerStatuses), mayRun)
}
