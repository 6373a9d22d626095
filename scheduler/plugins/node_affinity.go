package plugins

import (
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// nodeAffinity honours spec.nodeSelector and spec.affinity.nodeAffinity.
var nodeAffinity = framework.Plugin{
	Name:   "NodeAffinity",
	Weight: 2,
	Wakes:  framework.NodeAdded | framework.NodeLabels,
	Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
		affinity := pod.Spec.Affinity
		if len(pod.Spec.NodeSelector) == 0 &&
			(affinity == nil || affinity.NodeAffinity == nil || affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil) {
			return nil
		}
		required := nodeaffinity.GetRequiredNodeAffinity(pod.Pod)
		return func(node *framework.Node) []string {
			if matches, err := required.Match(node.Node); err != nil || !matches {
				return []string{"node(s) didn't match Pod's node affinity/selector"}
			}
			return nil
		}
	},
	Score: func(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
		if pod.Spec.Affinity == nil || pod.Spec.Affinity.NodeAffinity == nil {
			return nil
		}
		preferred, err := nodeaffinity.NewPreferredSchedulingTerms(pod.Spec.Affinity.NodeAffinity.PreferredDuringSchedulingIgnoredDuringExecution)
		if err != nil {
			return nil // an invalid preference is ignored
		}
		scores := make([]int64, len(nodes))
		for i, node := range nodes {
			scores[i] = preferred.Score(node.Node)
		}
		return normalize(scores, false)
	},
}
