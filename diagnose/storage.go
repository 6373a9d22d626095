package diagnose

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	volumehelper "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/storageclass"
	"github.com/xebec-io/xebec/internal/wellknown/kubeletdir"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// claimName returns the name of a volume's claim, or "" if it has none.
func claimName(pod *corev1.Pod, v *corev1.Volume) string {
	switch {
	case v.PersistentVolumeClaim != nil:
		return v.PersistentVolumeClaim.ClaimName
	case v.Ephemeral != nil:
		return pod.Name + "-" + v.Name
	}
	return ""
}

func (q *inquiry) claimsOf(pod *corev1.Pod) (causes []*cause) {
	for i, v := range pod.Spec.Volumes {
		name := claimName(pod, &pod.Spec.Volumes[i])
		if name == "" {
			continue
		}
		claim, found := get[*corev1.PersistentVolumeClaim](q, pod.Namespace, name)
		f := Finding{
			Object: resourceOf[*corev1.PersistentVolumeClaim]().object(pod.Namespace, name), Next: kubectlIn(pod.Namespace, "get", "persistentvolumeclaims"),
			Evidence: []string{about(pod, "volume "+v.Name+" refers to it")},
		}
		switch {
		case found == missing && v.Ephemeral != nil:
			if e := q.lastEvent(pod, withReason("FailedBinding")); e != nil {
				causes = append(causes, q.rejection(pod, e.Message, e.FirstTimestamp)...)
			}
		case found == missing:
			f.Code, f.Cause = "ClaimMissing", fmt.Sprintf("PersistentVolumeClaim %s does not exist in namespace %s.", name, pod.Namespace)
			causes = append(causes, q.certain(f)...)
		case found == present && claim.DeletionTimestamp != nil:
			f.Code, f.Cause = "ClaimDeleted", fmt.Sprintf("PersistentVolumeClaim %s is being deleted, so no new pod can use it.", name)
			causes = append(causes, q.certain(f)...)
		case found == present:
			causes = append(causes, q.explain(claim)...)
		}
	}
	return causes
}

// claim relies on the binder's events, which say why no volume matches.
func (q *inquiry) claim(claim *corev1.PersistentVolumeClaim) []*cause {
	if claim.Status.Phase == corev1.ClaimBound && q.asked(claim) {
		return append(q.boundClaim(claim), q.protection(claim)...)
	} else if claim.Status.Phase == corev1.ClaimBound {
		return q.boundClaim(claim)
	}
	if !q.lasted(claim.CreationTimestamp, brief) {
		return q.underWay("%s is waiting for a volume.", identify(claim))
	}
	if causes, ok := q.awaitedRestore(claim); ok {
		return causes
	}
	f := Finding{Object: identify(claim), Next: kubectl("describe", identify(claim))}
	e := q.lastEvent(claim, withReason("ClaimLost", "ClaimMisbound", "FailedBinding", "VolumeMismatch", "ProvisioningFailed"))
	if e != nil {
		f.Evidence = []string{q.describeEvent(claim, e)}
	}
	if claim.Status.Phase == corev1.ClaimLost {
		f.Code, f.Cause = "VolumeLost", fmt.Sprintf("Claim %s has lost its volume %s.", claim.Name, claim.Spec.VolumeName)
		return q.certain(f)
	}
	if name := claim.Spec.VolumeName; name != "" {
		if _, found := get[*corev1.PersistentVolume](q, "", name); found == missing {
			f.Code, f.Cause = "VolumeMissing", fmt.Sprintf("Claim %s asks for PersistentVolume %s, which does not exist.", claim.Name, name)
			f.Next = kubectlIn("", "get", "persistentvolumes")
			return q.certain(f)
		}
	}
	className := volumehelper.GetPersistentVolumeClaimClass(claim)
	class, found := get[*storagev1.StorageClass](q, "", className)
	switch {
	case className != "" && found == missing && claim.Spec.VolumeName == "":
		f.Code, f.Cause = "StorageClassMissing", fmt.Sprintf("StorageClass %s does not exist, and no volume matches claim %s.", className, claim.Name)
		f.Next = kubectlIn("", "get", "storageclasses")
	case e != nil && found == present && strings.HasPrefix(e.Message, "storageclass.storage.k8s.io"): // from before the class was created
		return q.awaitedVolume(claim, class)
	case e != nil && (e.Reason != "ProvisioningFailed" || strings.Contains(e.Message, "does not provision volumes")):
		f.Code, f.Cause = "NoMatchingVolume", fmt.Sprintf("No PersistentVolume matches claim %s, and none is provisioned for it.", claim.Name)
	case e != nil && q.lasted(e.FirstTimestamp, brief):
		f.Code, f.Cause = "ProvisioningFailed", fmt.Sprintf("A volume for claim %s cannot be provisioned.", claim.Name)
	default:
		return q.awaitedVolume(claim, class)
	}
	return q.certain(f)
}

// awaitedVolume explains a pending claim about which nobody has complained.
func (q *inquiry) awaitedVolume(claim *corev1.PersistentVolumeClaim, class *storagev1.StorageClass) []*cause {
	asked := q.lastEvent(claim, withReason("ExternalProvisioning"))
	waits := class == nil || class.VolumeBindingMode != nil && *class.VolumeBindingMode == storagev1.VolumeBindingWaitForFirstConsumer
	switch {
	case class != nil && class.Provisioner == volumeid.Driver && class.Parameters["pool"] != "" && q.noNodeHasRoom(class):
		return q.certain(Finding{
			Code: "PoolMissing", Object: identify(class), Next: kubectl("describe", identify(class)),
			Cause:    fmt.Sprintf("Pool %s of class %s is missing, not mounted, full or a disk with other files on every node.", class.Parameters["pool"], class.Name),
			Evidence: []string{"a node needs a disk at " + kubeletdir.BuiltInVolumes + "/pools/" + class.Parameters["pool"] + " in the kubelet's directory"},
		})
	case asked != nil && q.lasted(asked.FirstTimestamp, slow) && q.lastEvent(claim, withReason("Provisioning")) == nil:
		return q.likely(Finding{
			Code: "ProvisionerSilent", Object: identify(claim), Evidence: []string{q.describeEvent(claim, asked)}, Next: kubectlIn("", "get", "csidrivers"),
			Cause: fmt.Sprintf("Provisioner %s does not respond, and may not be running.", claim.Annotations[volumehelper.AnnStorageProvisioner]),
		})
	case asked == nil && waits && claim.Annotations[volumehelper.AnnSelectedNode] == "":
		return q.underWay("%s gets a volume when a pod that uses it is scheduled.", identify(claim))
	case q.lasted(claim.CreationTimestamp, patience) && (asked == nil || q.lasted(asked.FirstTimestamp, patience)) && !waits:
		return q.unknownCause(claim, "The claim gets no volume")
	}
	return q.underWay("%s is waiting for a volume.", identify(claim))
}

func (q *inquiry) noNodeHasRoom(class *storagev1.StorageClass) bool {
	reports, ok := list[*storagev1.CSIStorageCapacity](q, metav1.NamespaceSystem)
	return ok && !slices.ContainsFunc(reports, func(c *storagev1.CSIStorageCapacity) bool {
		return c.StorageClassName == class.Name && c.Capacity != nil && !c.Capacity.IsZero()
	})
}

func (q *inquiry) volume(v *corev1.PersistentVolume) []*cause {
	if q.isKept(v) {
		return nil
	}
	if v.Status.Phase != corev1.VolumeFailed {
		return q.volumeNode(v)
	}
	return q.certain(Finding{
		Code: "ReclaimFailed", Severity: Warning, Object: identify(v), Cause: fmt.Sprintf("PersistentVolume %s was released and cannot be reclaimed.", v.Name),
		Evidence: []string{about(v, v.Status.Message)}, Next: kubectl("describe", identify(v)),
	})
}

// isKept reports whether a built-in volume is within the time for which its class keeps it after its
// claim's deletion. Nothing needs its node until then.
func (q *inquiry) isKept(v *corev1.PersistentVolume) bool {
	if volumeapi.HandleOf(v) == "" || v.Status.Phase != corev1.VolumeReleased || v.DeletionTimestamp != nil ||
		v.Spec.PersistentVolumeReclaimPolicy != corev1.PersistentVolumeReclaimDelete || v.Spec.StorageClassName == "" {
		return false
	}
	class, _ := get[*storagev1.StorageClass](q, "", v.Spec.StorageClassName)
	period, _ := storageclass.KeepPeriod(class) // The driver reports an invalid one.
	return q.now.Sub(storageclass.ReleaseTime(v)) < period
}

// boundClaim explains a claim by the node that has its data.
func (q *inquiry) boundClaim(claim *corev1.PersistentVolumeClaim) []*cause {
	v, _ := get[*corev1.PersistentVolume](q, "", claim.Spec.VolumeName)
	if v == nil || volumeapi.NodeOf(v) == "" {
		return nil
	}
	node, _ := get[*corev1.Node](q, "", volumeapi.NodeOf(v))
	if node != nil && fillingClaim(condition.OfNode(node, corev1.NodeDiskPressure)) == claim.Namespace+"/"+claim.Name {
		return q.nodePressure(node)
	}
	causes := q.volumeNode(v)
	if name := v.Annotations[volumeapi.StoppedFor]; name != "" {
		move := volumeMoves.object(claim.Namespace, name)
		causes = append(causes, q.certain(Finding{
			Code: "VolumeMoving", Severity: Warning, Object: move, Next: kubectl("describe", move),
			Cause: fmt.Sprintf("The pods of claim %s wait until it has its new volume.", claim.Name), Evidence: []string{"to cancel that, run " + kubectl("delete", move)},
		})...)
	}
	return causes
}

// volumeNode explains a volume whose node is down or gone. Its next step deletes nothing, because
// only the user knows whether the host will return.
func (q *inquiry) volumeNode(v *corev1.PersistentVolume) []*cause {
	name := volumeapi.NodeOf(v)
	if name == "" {
		return nil
	}
	node, found := get[*corev1.Node](q, "", name)
	if found == unknown || found == present && q.nodeDown(node) == nil {
		return nil
	}
	var ways []string
	if ref := v.Spec.ClaimRef; ref != nil && v.Status.Phase == corev1.VolumeBound {
		ways = q.waysBack(ref.Namespace, ref.Name)
	}
	if found == present && ways == nil {
		return q.nodeDown(node)
	} else if found == present {
		return append(q.nodeDown(node), q.certain(Finding{
			Code: "VolumeNodeDown", Object: identify(v), Evidence: ways, Next: volumeCommand(v.Spec.ClaimRef.Namespace, "list", v.Spec.ClaimRef.Name),
			Cause: fmt.Sprintf("The data of claim %s is on node %s. If that is lost, an older copy can replace it.", v.Spec.ClaimRef.Name, name),
		})...)
	}
	f := Finding{
		Code: "VolumeNodeGone", Severity: Warning, Object: identify(v), Next: kubectl("describe", identify(v)),
		Cause: fmt.Sprintf("The data of PersistentVolume %s is on node %s, which is not in the cluster.", v.Name, name),
	}
	giveUp := kubectl("patch", identify(v), "-p", `{"metadata":{"finalizers":null}}`)
	if ref := v.Spec.ClaimRef; ref != nil && v.Status.Phase == corev1.VolumeBound {
		f.Severity, giveUp = Error, kubectlIn(ref.Namespace, "delete", "--wait=false", "persistentvolumeclaim/"+ref.Name)+", and delete its pods"
	} else if v.DeletionTimestamp == nil {
		giveUp = kubectl("delete", identify(v), "--wait=false") + " && " + giveUp
	}
	f.Evidence = append(ways, "to get the data back, join that host again under the same name", "to give it up, run "+giveUp)
	return q.certain(f)
}
