package plugins

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// taints is the TaintToleration plugin: it keeps pods off nodes whose taints they do not tolerate,
// and prefers nodes with few PreferNoSchedule taints.
var taints = framework.Plugin{
	Name:   "TaintToleration",
	Weight: 3,
	Wakes:  framework.NodeAdded | framework.NodeTaints,
	Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
		return func(node *framework.Node) []string {
			if !toleratesNode(pod, node) {
				return []string{"node(s) had untolerated taint(s)"}
			}
			return nil
		}
	},
	Score: func(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
		untolerated := make([]int64, len(nodes))
		for i, node := range nodes {
			for _, taint := range node.Spec.Taints {
				if taint.Effect == corev1.TaintEffectPreferNoSchedule && !tolerates(pod, taint) {
					untolerated[i]++
				}
			}
		}
		for i, score := range scaleToMax(untolerated) {
			untolerated[i] = framework.MaxScore - score
		}
		return untolerated
	},
}

// toleratesNode reports whether pod tolerates all taints of node that forbid scheduling.
func toleratesNode(pod *framework.Pod, node *framework.Node) bool {
	for _, taint := range node.Spec.Taints {
		if taint.Effect != corev1.TaintEffectPreferNoSchedule && !tolerates(pod, taint) {
			return false
		}
	}
	return true
}

func tolerates(pod *framework.Pod, taint corev1.Taint) bool {
	for i := range pod.Spec.Tolerations {
		if pod.Spec.Tolerations[i].ToleratesTaint(klog.Logger{}, &taint, true) {
			return true
		}
	}
	return false
}
