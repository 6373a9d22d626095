package runtimeclass

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	nodev1 "k8s.io/api/node/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/kube/runtimehandler"
)

// A node has the label labelPrefix+HANDLER with the value labelValue for each of its runtimes.
const labelPrefix, labelValue = "runtime.xebec.io/", "true"

func reports(node *corev1.Node, handler string) bool {
	return slices.ContainsFunc(node.Status.RuntimeHandlers, func(h corev1.NodeRuntimeHandler) bool { return h.Name == handler })
}

// labelChanges returns a merge patch for the node's labels, in which nil removes one. A node that
// reports no handler at all has not reached its runtime, or has one that does not tell, so its labels
// stay.
func labelChanges(node *corev1.Node) map[string]any {
	changes := map[string]any{}
	for _, handler := range runtimehandler.All() {
		label := labelPrefix + handler
		switch has, labelled := reports(node, handler), node.Labels[label] == labelValue; {
		case has && !labelled:
			changes[label] = labelValue
		case !has && labelled && len(node.Status.RuntimeHandlers) > 0:
			changes[label] = nil
		}
	}
	return changes
}

func class(handler string) *nodev1.RuntimeClass {
	return &nodev1.RuntimeClass{
		ObjectMeta: metav1.ObjectMeta{Name: handler}, Handler: handler,
		Scheduling: &nodev1.Scheduling{NodeSelector: map[string]string{labelPrefix + handler: labelValue}},
	}
}
