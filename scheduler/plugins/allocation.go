package plugins

import (
	"errors"
	"fmt"
	"math"

	corev1 "k8s.io/api/core/v1"
	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/scheduler/framework"
	"github.com/xebec-io/xebec/scheduler/internal/shape"
)

// usage is the state of one resource on a node, before and after a pod is added.
type usage struct{ before, after, allocatable, weight int64 }

var defaultResources = []configv1.ResourceSpec{{Name: string(corev1.ResourceCPU)}, {Name: string(corev1.ResourceMemory)}}

// appendUsages appends the resources that count for a score. Those that the node lacks do not, nor
// do huge pages and extended resources that the pod does not request.
func appendUsages(usages []usage, resources []configv1.ResourceSpec, pod, requested, allocatable *framework.Resources) []usage {
	if len(resources) == 0 {
		resources = defaultResources
	}
	for _, spec := range resources {
		name := corev1.ResourceName(spec.Name)
		want, optional := amountOf(pod, name)
		before, _ := amountOf(requested, name)
		if have, _ := amountOf(allocatable, name); have > 0 && (want > 0 || !optional) {
			usages = append(usages, usage{min(before, have), min(before+want, have), have, max(1, spec.Weight)})
		}
	}
	return usages
}

// amountOf returns the amount of a resource, and whether that is one which only some nodes have.
func amountOf(r *framework.Resources, name corev1.ResourceName) (amount int64, optional bool) {
	switch name {
	case corev1.ResourceCPU:
		return r.MilliCPU, false
	case corev1.ResourceMemory:
		return r.Memory, false
	case corev1.ResourceEphemeralStorage:
		return r.Ephemeral, false
	}
	return r.Others[name], true
}

// allocationScore is the weighted mean of the resources' scores under a strategy.
func allocationScore(strategy *configv1.ScoringStrategy, usages []usage) int64 {
	var sum, weights int64
	for _, u := range usages {
		var score int64
		switch strategy.Type {
		case configv1.MostAllocated:
			score = u.after * framework.MaxScore / u.allocatable
		case configv1.RequestedToCapacityRatio:
			if score = shape.Score(strategy.RequestedToCapacityRatio.Shape, u.after*100/u.allocatable); score == 0 {
				continue // Kubernetes leaves it out of the mean
			}
		default:
			score = (u.allocatable - u.after) * framework.MaxScore / u.allocatable
		}
		sum += score * u.weight
		weights += u.weight
	}
	if strategy.Type == configv1.RequestedToCapacityRatio {
		sum += weights / 2 // only this strategy rounds
	}
	return sum / max(1, weights)
}

func checkStrategy(strategy configv1.ScoringStrategy) error {
	ratio := strategy.RequestedToCapacityRatio
	switch strategy.Type {
	case configv1.LeastAllocated, configv1.MostAllocated:
		if ratio != nil {
			return errors.New("requestedToCapacityRatio needs type RequestedToCapacityRatio")
		}
	case configv1.RequestedToCapacityRatio:
		if err := shape.Check(ptr.Deref(ratio, configv1.RequestedToCapacityRatioParam{}).Shape); err != nil {
			return fmt.Errorf("requestedToCapacityRatio.%w", err)
		}
	default:
		return fmt.Errorf("type %q must be LeastAllocated, MostAllocated or RequestedToCapacityRatio", strategy.Type)
	}
	return checkResources(strategy.Resources, 100)
}

func checkResources(resources []configv1.ResourceSpec, maxWeight int64) error {
	seen := map[string]bool{}
	for i, r := range resources {
		switch {
		case r.Name == "" || r.Name == string(corev1.ResourcePods):
			return fmt.Errorf("resources[%d]: name %q is not a resource that pods request", i, r.Name)
		case seen[r.Name]:
			return fmt.Errorf("resources[%d]: %s is listed twice", i, r.Name)
		case r.Weight < 0 || r.Weight > maxWeight:
			return fmt.Errorf("resources[%d]: weight must be at least 1 and at most %d", i, maxWeight)
		}
		seen[r.Name] = true
	}
	return nil
}

const balancedAllocationName = "NodeResourcesBalancedAllocation"

// balancedAllocation prefers the nodes on which the pod evens out the requested shares of the
// resources. A node whose balance does not change scores 75.
func balancedAllocation(args configv1.NodeResourcesBalancedAllocationArgs) framework.Plugin {
	return framework.Plugin{
		Name:   balancedAllocationName,
		Weight: 1,
		Score: func(pod *framework.Pod, _ *framework.Snapshot, nodes []*framework.Node) []int64 {
			const half = framework.MaxScore / 2
			scores := make([]int64, len(nodes))
			var usages []usage
			for i, node := range nodes {
				usages = appendUsages(usages[:0], args.Resources, &pod.Requests, &node.Requested, &node.Allocatable)
				gain := balance(usages, func(u usage) int64 { return u.after }) - balance(usages, func(u usage) int64 { return u.before })
				scores[i] = half + (half+gain)/2
			}
			return scores
		},
	}
}

func checkBalancedAllocation(args configv1.NodeResourcesBalancedAllocationArgs) error {
	return checkResources(args.Resources, 1)
}

// balance is MaxScore for equal shares of all resources, and falls with their standard deviation.
func balance(usages []usage, requested func(usage) int64) int64 {
	share := func(u usage) float64 { return float64(requested(u)) / float64(u.allocatable) }
	var mean, variance float64
	for _, u := range usages {
		mean += share(u) / float64(len(usages))
	}
	for _, u := range usages {
		variance += (share(u) - mean) * (share(u) - mean) / float64(len(usages))
	}
	return int64((1 - math.Sqrt(variance)) * framework.MaxScore)
}
