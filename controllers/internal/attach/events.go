package attach

import (
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
)

// attachTimeout is how long an attacher may stay silent before pods are told about it.
const attachTimeout = 2 * time.Minute

// obstacle says why the volume is not attached for a pod in the given namespace. It is empty if the
// volume is attached or on its way. all is the state of the volume on every node.
func obstacle(s state, all []state, namespace string, now time.Time) string {
	a := s.attachment
	switch {
	case a == nil && s.blocked():
		return fmt.Sprintf("Multi-Attach error for volume %q: waiting for detach from another node: %s", s.source.Name, holder(s, all, namespace))
	case a == nil:
	case a.DeletionTimestamp != nil:
		if a.Status.DetachError != nil {
			return fmt.Sprintf("Volume %q is attached again once an earlier detach is complete, which fails: %s", s.source.Name, a.Status.DetachError.Message)
		}
	case a.Status.Attached:
	case a.Status.AttachError != nil:
		return fmt.Sprintf("AttachVolume.Attach failed for volume %q: %s", s.source.Name, a.Status.AttachError.Message)
	case now.Sub(a.CreationTimestamp.Time) >= attachTimeout:
		return fmt.Sprintf("AttachVolume.Attach failed for volume %q: timed out waiting for the attacher of driver %s: "+
			"check that it runs, or set attachRequired to false in the CSIDriver if the driver has none", s.source.Name, s.volume.driver)
	}
	return ""
}

// holder says what keeps the volume on other nodes, without naming pods of other namespaces.
func holder(s state, all []state, namespace string) string {
	var users []string
	foreign := 0
	for _, other := range all {
		if !slices.ContainsFunc(s.elsewhere, func(a *storagev1.VolumeAttachment) bool { return a.Spec.NodeName == other.nodeName }) {
			continue
		}
		for _, p := range other.pods {
			if p.Namespace == namespace {
				users = append(users, p.Name)
			} else {
				foreign++
			}
		}
	}
	slices.Sort(users)
	if foreign > 0 {
		users = append(users, fmt.Sprintf("%d in other namespaces", foreign))
	}
	switch a := s.elsewhere[0]; {
	case len(users) > 0:
		return "it is already used by pod(s) " + strings.Join(users, ", ")
	case a.Status.DetachError != nil:
		return fmt.Sprintf("detaching it from %s fails: %s", a.Spec.NodeName, a.Status.DetachError.Message)
	case a.DeletionTimestamp != nil:
		return "it is being detached from " + a.Spec.NodeName
	default:
		return fmt.Sprintf("%s has not unmounted it yet; if that node is powered off, taint it with %s", a.Spec.NodeName, corev1.TaintNodeOutOfService)
	}
}
