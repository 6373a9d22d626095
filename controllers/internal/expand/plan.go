// Package expand tells the owner of a claim that asks for more space who will provide it.
//
// The resizer of a CSI driver expands the volume and the kubelet its file system, and both write the
// claim's status. Like Kubernetes, Xebec expands no other kind of volume.
package expand

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
)

// plan returns the type and message of the event for a claim. The message is empty if the volume is
// large enough.
func plan(claim *corev1.PersistentVolumeClaim, volume *corev1.PersistentVolume) (eventType, message string) {
	request, size, ref := claim.Spec.Resources.Requests.Storage(), volume.Spec.Capacity.Storage(), volume.Spec.ClaimRef
	switch {
	case claim.Status.Phase != corev1.ClaimBound || ref == nil || ref.UID != claim.UID || request.Cmp(*size) <= 0:
		return "", ""
	case volume.Spec.CSI != nil:
		return corev1.EventTypeNormal, fmt.Sprintf("Waiting for driver %s to expand the volume from %s to %s; "+
			"if nothing happens, check that the driver supports expansion and that its resizer runs", volume.Spec.CSI.Driver, size, request)
	}
	return corev1.EventTypeWarning, fmt.Sprintf("Volume %s stays at %s: only CSI volumes can be expanded, unless an external controller does it; "+
		"copy the data to a new claim of %s", volume.Name, size, request)
}
