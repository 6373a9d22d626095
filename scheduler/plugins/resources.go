package plugins

import (
	"fmt"
	"math"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// resources is the NodeResourcesFit plugin: it keeps the requests on a node within its allocatable
// resources, and prefers the least allocated nodes.
var resources = framework.Plugin{
	Name:   "NodeResourcesFit",
	Weight: 1,
	Wakes:  framework.NodeAdded | framework.NodeResources | framework.PodGone,
	Filter: func(pod *framework.Pod, _ *framework.Snapshot) func(*framework.Node) []string {
		return func(node *framework.Node) (reasons []string) {
			want, have, taken := &pod.Requests, &node.Allocatable, &node.Requested
			if taken.Pods+1 > have.Pods {
				reasons = append(reasons, "Too many pods")
			}
			// A pod without a request fits on an overcommitted node too.
			if want.MilliCPU > 0 && want.MilliCPU > have.MilliCPU-taken.MilliCPU {
				reasons = append(reasons, "Insufficient cpu")
			}
			if want.Memory > 0 && want.Memory > have.Memory-taken.Memory {
				reasons = append(reasons, "Insufficient memory")
			}
			if want.Ephemeral > 0 && want.Ephemeral > have.Ephemeral-taken.Ephemeral {
				reasons = append(reasons, "Insufficient ephemeral-storage")
			}
			for name, amount := range want.Others {
				if amount > 0 && amount > have.Others[name]-taken.Others[name] {
					reasons = append(reasons, fmt.Sprintf("Insufficient %v", name))
				}
			}
			return reasons
		}
	},
	Score: func(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
		scores := make([]int64, len(nodes))
		for i, node := range nodes {
			cpu, memory := fractions(pod, node)
			scores[i] = int64((2 - cpu - memory) / 2 * framework.MaxScore)
		}
		return scores
	},
}

// balance is the NodeResourcesBalancedAllocation plugin: it prefers nodes on which equal shares of
// CPU and memory would be requested.
var balance = framework.Plugin{
	Name:   "NodeResourcesBalancedAllocation",
	Weight: 1,
	Score: func(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
		scores := make([]int64, len(nodes))
		for i, node := range nodes {
			cpu, memory := fractions(pod, node)
			scores[i] = int64((1 - math.Abs(cpu-memory)/2) * framework.MaxScore)
		}
		return scores
	},
}

// fractions returns the shares of the node's CPU and memory that would be requested, at most 1.
func fractions(pod *framework.Pod, node *framework.Node) (cpu, memory float64) {
	part := func(used, have int64) float64 {
		if have <= 0 || used >= have {
			return 1
		}
		return float64(used) / float64(have)
	}
	return part(node.Weighed.MilliCPU+pod.Weight.MilliCPU, node.Allocatable.MilliCPU),
		part(node.Weighed.Memory+pod.Weight.Memory, node.Allocatable.Memory)
}
