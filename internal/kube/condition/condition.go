// Package condition reads the conditions of pods and nodes.
package condition

import corev1 "k8s.io/api/core/v1"

// OfPod returns a pod's condition of a type, or the zero value.
func OfPod(pod *corev1.Pod, kind corev1.PodConditionType) corev1.PodCondition {
	for _, c := range pod.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.PodCondition{}
}

// OfNode returns a node's condition of a type, or the zero value.
func OfNode(node *corev1.Node, kind corev1.NodeConditionType) corev1.NodeCondition {
	for _, c := range node.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.NodeCondition{}
}

// PodReady reports whether a pod's condition Ready is true. The pod may be terminating.
func PodReady(pod *corev1.Pod) bool {
	return OfPod(pod, corev1.PodReady).Status == corev1.ConditionTrue
}

// NodeReady reports whether a node's condition Ready is true.
func NodeReady(node *corev1.Node) bool {
	return OfNode(node, corev1.NodeReady).Status == corev1.ConditionTrue
}
