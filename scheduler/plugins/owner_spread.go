package plugins

import "github.com/xebec-io/xebec/scheduler/framework"

// ownerSpread prefers different nodes for the pods of one controller, so that a node failure takes
// few of them. Pods with their own constraints are left to topologySpread.
var ownerSpread = framework.Plugin{
	Name:   "OwnerSpread",
	Weight: 2,
	Score: func(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
		if pod.Owner == "" || len(pod.Spec.TopologySpreadConstraints) > 0 {
			return nil
		}
		siblings := make([]int64, len(nodes))
		for i, node := range nodes {
			for _, other := range node.Pods {
				if other.Owner == pod.Owner && other.DeletionTimestamp == nil {
					siblings[i]++
				}
			}
		}
		return normalize(siblings, true)
	},
}
