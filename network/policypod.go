package network

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/network/internal/policy"
)

// policyPod converts the result of nodeview.Pod, and leaves its addresses to the caller.
func policyPod(trimmed *corev1.Pod) *policy.Pod {
	p := &policy.Pod{Namespace: trimmed.Namespace, Labels: trimmed.Labels}
	for _, container := range trimmed.Spec.Containers {
		p.Ports = container.Ports
	}
	return p
}
