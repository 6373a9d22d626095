package binder

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	volumes "k8s.io/component-helpers/storage/volume"
	"k8s.io/utils/ptr"
)

const (
	// inTreePrefix starts the names of the provisioners that were built into Kubernetes.
	inTreePrefix = "kubernetes.io/"
	// preResizeCapacity is the size of a volume's file system, if that has yet to be expanded.
	preResizeCapacity = "volume.alpha.kubernetes.io/pre-resize-capacity"
)

// event is a Kubernetes event. The reasons are those of kube-controller-manager.
type event struct{ kind, reason, message string }

func normal(reason, format string, args ...any) event {
	return event{corev1.EventTypeNormal, reason, fmt.Sprintf(format, args...)}
}

func warning(reason, format string, args ...any) event {
	return event{corev1.EventTypeWarning, reason, fmt.Sprintf(format, args...)}
}

// claimState is what the plan for a claim depends on.
type claimState struct {
	claim *corev1.PersistentVolumeClaim
	named *corev1.PersistentVolume // by spec.volumeName; nil if it does not exist

	namespace *corev1.Namespace // only for a claim that restores another

	// These are needed only for a claim without spec.volumeName.
	reserved     []*corev1.PersistentVolume // their claimRef has the claim's name
	free         []*corev1.PersistentVolume // of the claim's class, without a claimRef
	class        *storagev1.StorageClass    // nil if the claim has none, or it does not exist
	defaultClass string
	pendingPods  []string // that use the claim and have no node
}

// claimPlan is the next step for a claim. At most one of volume, class and provisioner is set.
type claimPlan struct {
	phase       corev1.PersistentVolumeClaimPhase
	volume      *corev1.PersistentVolume // to bind it to
	class       string                   // to assign to it
	provisioner string                   // to ask for a volume
	event       event                    // why it is not bound
}

func bindTo(volume *corev1.PersistentVolume) claimPlan {
	return claimPlan{phase: corev1.ClaimBound, volume: volume}
}

func pending(why event) claimPlan { return claimPlan{phase: corev1.ClaimPending, event: why} }

func lost(why event) claimPlan { return claimPlan{phase: corev1.ClaimLost, event: why} }

func planClaim(s claimState) claimPlan {
	switch {
	case metav1.HasAnnotation(s.claim.ObjectMeta, volumes.AnnBindCompleted):
		return planBound(s.claim, s.named)
	case restores(s.claim) && s.named != nil && s.named.Spec.ClaimRef != nil && !volumes.IsVolumeBoundToClaim(s.named, s.claim):
		return planRestore(s)
	case s.claim.Spec.VolumeName != "":
		return planPreBound(s.claim, s.named)
	}
	return planUnbound(s)
}

// planBound checks a binding that was complete once.
func planBound(claim *corev1.PersistentVolumeClaim, volume *corev1.PersistentVolume) claimPlan {
	switch name := claim.Spec.VolumeName; {
	case name == "":
		return lost(warning("ClaimLost", "the claim has the annotation %s but no spec.volumeName: "+
			"remove the annotation if it was copied from another claim", volumes.AnnBindCompleted))
	case volume == nil:
		return lost(warning("ClaimLost", "volume %q no longer exists: create it again if its data is still there, or else delete the claim", name))
	case volume.Spec.ClaimRef != nil && !volumes.IsVolumeBoundToClaim(volume, claim):
		return lost(warning("ClaimMisbound", "volume %q is bound to %s: correct its spec.claimRef, or delete this claim", name, otherClaim(volume, claim)))
	}
	return bindTo(volume)
}

// planPreBound handles a claim whose user has chosen the volume.
func planPreBound(claim *corev1.PersistentVolumeClaim, volume *corev1.PersistentVolume) claimPlan {
	switch name := claim.Spec.VolumeName; {
	case volume == nil:
		return pending(normal("FailedBinding", "volume %q does not exist: create it, or create the claim without spec.volumeName", name))
	case volumes.IsVolumeBoundToClaim(volume, claim):
		return bindTo(volume)
	case volume.Spec.ClaimRef != nil:
		return pending(warning("FailedBinding", "volume %q already bound to a different claim, %s: "+
			"remove the volume's spec.claimRef once that claim is gone, or choose another volume", name, otherClaim(volume, claim)))
	}
	if why := mismatch(volume, claim); why != "" {
		return pending(warning("VolumeMismatch", "Cannot bind to requested volume %q: %s", volume.Name, why))
	}
	return bindTo(volume)
}

// otherClaim describes the claim that a volume refers to, for an event of claim.
func otherClaim(volume *corev1.PersistentVolume, claim *corev1.PersistentVolumeClaim) string {
	ref := volume.Spec.ClaimRef
	if ref.Namespace == claim.Namespace && ref.Name == claim.Name {
		return "an earlier claim of this name"
	}
	return ref.Namespace + "/" + ref.Name
}

func planUnbound(s claimState) claimPlan {
	if volume := bestReserved(s.claim, s.reserved); volume != nil {
		return bindTo(volume)
	}
	if s.claim.DeletionTimestamp != nil {
		return pending(event{}) // a volume would only be released again
	}
	delayed := s.class != nil && ptr.Deref(s.class.VolumeBindingMode, "") == storagev1.VolumeBindingWaitForFirstConsumer
	if !delayed {
		if volume := bestFree(s.claim, s.free); volume != nil {
			return bindTo(volume)
		}
	}
	plan := planProvisioning(s, delayed)
	for _, volume := range s.reserved {
		if why := mismatch(volume, s.claim); why != "" && volumes.IsVolumeBoundToClaim(volume, s.claim) {
			plan.event = warning("VolumeMismatch", "Cannot bind to volume %q, which is reserved for this claim: %s", volume.Name, why)
		}
	}
	return plan
}

// planProvisioning handles a claim that no existing volume can be bound to now.
func planProvisioning(s claimState, delayed bool) claimPlan {
	switch class := volumes.GetPersistentVolumeClaimClass(s.claim); {
	case s.defaultClass != "" && !volumes.PersistentVolumeClaimHasClass(s.claim):
		return claimPlan{phase: corev1.ClaimPending, class: s.defaultClass}
	case class == "":
		return pending(normal("FailedBinding", "no persistent volumes available for this claim and no storage class is set (%s): "+
			"create a matching PersistentVolume, or create the claim with a spec.storageClassName", explain(s.claim, s.free)))
	case s.class == nil:
		return pending(warning("ProvisioningFailed", "storageclass.storage.k8s.io %q not found (%s): "+
			"create the class or a matching PersistentVolume, or create the claim with a class that `kubectl get storageclass` lists", class, explain(s.claim, s.free)))
	case delayed && !volumes.IsDelayBindingProvisioning(s.claim):
		if len(s.pendingPods) == 0 {
			return pending(normal("WaitForFirstConsumer", "waiting for first consumer to be created before binding"))
		}
		return pending(normal("WaitForPodScheduled", "waiting for pod %s to be scheduled", slices.Min(s.pendingPods)))
	case s.class.Provisioner == volumes.NotSupportedProvisioner:
		return pending(warning("ProvisioningFailed", "storage class %q does not provision volumes (%s): create a matching PersistentVolume", class, explain(s.claim, s.free)))
	case strings.HasPrefix(s.class.Provisioner, inTreePrefix):
		return pending(warning("ProvisioningFailed", "the in-tree provisioner %s of storage class %q is not supported: "+
			"install the CSI driver that replaces it, and use a class of that driver", s.class.Provisioner, class))
	case s.claim.Annotations[volumes.AnnStorageProvisioner] != s.class.Provisioner:
		return claimPlan{phase: corev1.ClaimPending, provisioner: s.class.Provisioner}
	}
	return pending(normal("ExternalProvisioning", "waiting for the external provisioner %q to create a volume: if this takes long, check that it is running", s.class.Provisioner))
}

// claimStatus returns the status of a claim in a phase. volume is nil unless that is Bound.
func claimStatus(claim *corev1.PersistentVolumeClaim, phase corev1.PersistentVolumeClaimPhase, volume *corev1.PersistentVolume) corev1.PersistentVolumeClaimStatus {
	status := claim.Status
	status.Phase = phase
	if volume == nil {
		status.AccessModes, status.Capacity, status.CurrentVolumeAttributesClassName = nil, nil, nil
		return status
	}
	status.AccessModes = volume.Spec.AccessModes
	if claim.Status.Phase != phase { // from then on, these fields belong to the resizer and the kubelet
		status.Capacity, status.CurrentVolumeAttributesClassName = volume.Spec.Capacity, volume.Spec.VolumeAttributesClassName
		if size, err := resource.ParseQuantity(volume.Annotations[preResizeCapacity]); err == nil {
			status.Capacity = corev1.ResourceList{corev1.ResourceStorage: size}
		}
	}
	return status
}

// volumePlan is the next step for a volume.
type volumePlan struct {
	phase   corev1.PersistentVolumePhase
	unbind  bool  // from a claim that got another volume
	failure event // the cause of the phase Failed
}

const failedRecycle, failedDelete = "VolumeFailedRecycle", "VolumeFailedDelete"

// planVolume gets the claim with the UID in the volume's claimRef, or nil if there is none.
func planVolume(volume *corev1.PersistentVolume, claim *corev1.PersistentVolumeClaim) volumePlan {
	switch ref := volume.Spec.ClaimRef; {
	case ref == nil || ref.UID == "":
		return volumePlan{phase: corev1.VolumeAvailable}
	case claim == nil:
		return planRelease(volume)
	case claim.Spec.VolumeName == "":
		return volumePlan{phase: volume.Status.Phase} // the plan for the claim completes the binding
	case claim.Spec.VolumeName == volume.Name:
		return volumePlan{phase: corev1.VolumeBound}
	case metav1.HasAnnotation(volume.ObjectMeta, volumes.AnnDynamicallyProvisioned) && volume.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete:
		return planRelease(volume) // it was made for this claim, and came too late
	}
	return volumePlan{phase: corev1.VolumeAvailable, unbind: true}
}

// planRelease handles a volume that its claim no longer needs. It fails the volume if nobody will
// carry out the reclaim policy.
func planRelease(volume *corev1.PersistentVolume) volumePlan {
	const remedy = "the data is untouched; remove it yourself and delete the volume, or set spec.persistentVolumeReclaimPolicy to Retain"
	switch policy := volume.Spec.PersistentVolumeReclaimPolicy; {
	case policy == corev1.PersistentVolumeReclaimRecycle:
		return volumePlan{phase: corev1.VolumeFailed, failure: warning(failedRecycle, "the reclaim policy Recycle is not supported: %s", remedy)}
	case policy == corev1.PersistentVolumeReclaimDelete && !hasDeleter(volume):
		return volumePlan{phase: corev1.VolumeFailed, failure: warning(failedDelete, "no provisioner owns this volume, so none can delete it: %s", remedy)}
	case volume.Status.Phase == corev1.VolumeFailed && volume.Status.Reason != failedRecycle && volume.Status.Reason != failedDelete:
		return volumePlan{phase: corev1.VolumeFailed} // set by another component
	}
	return volumePlan{phase: corev1.VolumeReleased}
}

// hasDeleter reports whether an external provisioner may be responsible for a volume.
func hasDeleter(volume *corev1.PersistentVolume) bool {
	provisioner := volume.Annotations[volumes.AnnDynamicallyProvisioned]
	return volume.Spec.CSI != nil || volume.Annotations[volumes.AnnMigratedTo] != "" ||
		provisioner != "" && !strings.HasPrefix(provisioner, inTreePrefix)
}

// unbound returns a volume without its binding. A reservation that a user made stays.
func unbound(volume *corev1.PersistentVolume) *corev1.PersistentVolume {
	volume = volume.DeepCopy()
	if metav1.HasAnnotation(volume.ObjectMeta, volumes.AnnBoundByController) {
		volume.Spec.ClaimRef = nil
		delete(volume.Annotations, volumes.AnnBoundByController)
	} else {
		volume.Spec.ClaimRef.UID = ""
	}
	return volume
}
