// Package plugins contains the scheduler's filter and score plugins. [All] lists them with their
// default arguments, and [Configure] builds one with other arguments.
//
// Failure reasons, scores and weights match Kubernetes' default profile. There is no NodeName
// plugin, because a pod with spec.nodeName is already bound.
package plugins

import (
	"fmt"
	"slices"

	configv1 "k8s.io/kube-scheduler/config/v1"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// All returns the plugins in the order in which they run. Cheap, selective filters come first.
func All() []framework.Plugin {
	return []framework.Plugin{
		unschedulable,
		taints,
		nodeAffinity(configv1.NodeAffinityArgs{}),
		ports,
		resourcesFit(configv1.NodeResourcesFitArgs{}),
		balancedAllocation(configv1.NodeResourcesBalancedAllocationArgs{}),
		images,
		topologySpread(configv1.PodTopologySpreadArgs{}),
		podAffinity(configv1.InterPodAffinityArgs{}),
		declaredFeatures,
	}
}

// Configure returns the named plugin of [All] with the arguments of a KubeSchedulerConfiguration.
// decode fills in a pointer to the plugin's type of arguments.
func Configure(name string, decode func(args any) error) (framework.Plugin, error) {
	switch name {
	case nodeAffinityName:
		return configure(decode, checkNodeAffinity, nodeAffinity)
	case resourcesFitName:
		return configure(decode, checkResourcesFit, resourcesFit)
	case balancedAllocationName:
		return configure(decode, checkBalancedAllocation, balancedAllocation)
	case topologySpreadName:
		return configure(decode, checkTopologySpread, topologySpread)
	case podAffinityName:
		return configure(decode, checkPodAffinity, podAffinity)
	}
	return framework.Plugin{}, fmt.Errorf("plugin %s takes no arguments", name)
}

func configure[Args any](decode func(any) error, check func(Args) error, build func(Args) framework.Plugin) (framework.Plugin, error) {
	var args Args
	if err := decode(&args); err != nil {
		return framework.Plugin{}, err
	}
	if err := check(args); err != nil {
		return framework.Plugin{}, err
	}
	return build(args), nil
}

// scaleToMax scales scores in place, so that the highest becomes MaxScore and 0 stays 0.
func scaleToMax(scores []int64) []int64 {
	if len(scores) == 0 {
		return nil
	}
	highest := max(1, slices.Max(scores))
	for i := range scores {
		scores[i] = scores[i] * framework.MaxScore / highest
	}
	return scores
}
