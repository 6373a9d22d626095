package network

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/network/internal/policy"
)

func identityOf(o metav1.Object) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: o.GetNamespace(), Name: o.GetName(), UID: o.GetUID(), ResourceVersion: o.GetResourceVersion(),
		CreationTimestamp: o.GetCreationTimestamp(), Labels: o.GetLabels(),
	}
}

// trimPod keeps the addresses only of a pod that has its own and has not given them back.
func trimPod(p *corev1.Pod) *corev1.Pod {
	var named []corev1.ContainerPort
	for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
		for _, port := range c.Ports {
			if port.Name != "" {
				named = append(named, port)
			}
		}
	}
	trimmed := &corev1.Pod{ObjectMeta: identityOf(p), Spec: corev1.PodSpec{NodeName: p.Spec.NodeName}}
	if named != nil {
		trimmed.Spec.Containers = []corev1.Container{{Ports: named}}
	}
	if ended := p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed; ended {
		trimmed.Status.Phase = p.Status.Phase
	} else if !p.Spec.HostNetwork {
		trimmed.Status.PodIPs = p.Status.PodIPs
	}
	return trimmed
}

// policyPod converts a trimmed pod, and leaves its addresses to the caller.
func policyPod(trimmed *corev1.Pod) *policy.Pod {
	p := &policy.Pod{Namespace: trimmed.Namespace, Labels: trimmed.Labels}
	for _, container := range trimmed.Spec.Containers {
		p.Ports = container.Ports
	}
	return p
}
