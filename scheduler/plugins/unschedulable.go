package plugins

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// unschedulable keeps pods off cordoned nodes, unless they tolerate the unschedulable taint.
var unschedulable = framework.Plugin{
	Name:  "NodeUnschedulable",
	Wakes: framework.NodeAdded | framework.NodeTaints,
	Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
		if tolerates(pod, corev1.Taint{Key: corev1.TaintNodeUnschedulable, Effect: corev1.TaintEffectNoSchedule}) {
			return nil
		}
		return func(node *framework.Node) []string {
			if node.Spec.Unschedulable {
				return []string{"node(s) were unschedulable"}
			}
			return nil
		}
	},
}
