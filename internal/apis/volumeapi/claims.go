package volumeapi

import (
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// HandleOf returns the handle of a built-in volume, or "". pv may be nil.
func HandleOf(pv *corev1.PersistentVolume) string {
	if pv == nil || pv.Spec.CSI == nil || pv.Spec.CSI.Driver != volumeid.Driver {
		return ""
	}
	return pv.Spec.CSI.VolumeHandle
}

// NodeOf returns the node that has the data of a built-in local volume, or "".
func NodeOf(pv *corev1.PersistentVolume) string {
	id, _ := volumeid.Parse(HandleOf(pv))
	return id.Node
}

// IsEphemeral reports whether a claim is deleted with a pod.
func IsEphemeral(claim *corev1.PersistentVolumeClaim) bool {
	owner := metav1.GetControllerOf(claim)
	return owner != nil && owner.Kind == "Pod"
}

// NameAfter returns a valid name for an object that belongs to a claim.
func NameAfter(claim, suffix string) string {
	if len(claim) > 200 {
		claim = fmt.Sprintf("%s-%x", strings.TrimRight(claim[:180], ".-"), xxhash.Sum64String(claim))
	}
	return claim + "-" + suffix
}

// MoveName names a move after the handle that it replaces, so that no second one is started for that.
func MoveName(claim *corev1.PersistentVolumeClaim, purpose, handle string) string {
	return NameAfter(claim.Name, fmt.Sprintf("%s-%08x", purpose, uint32(xxhash.Sum64String(string(claim.UID)+handle))))
}

// ReleasedName returns the name of the PersistentVolume for the data that a move or standby leaves.
func ReleasedName(by metav1.Object) string { return "released-" + string(by.GetUID()) }
