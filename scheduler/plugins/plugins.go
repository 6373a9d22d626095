// Package plugins contains the scheduler's filter and score plugins. [All] lists them.
//
// Failure reasons and weights match Kubernetes' default profile. There is no NodeName plugin,
// because a pod with spec.nodeName is already bound.
package plugins

import "github.com/xebec-io/xebec/scheduler/framework"

// All returns the plugins in the order in which they run. Cheap, selective filters come first.
func All() []framework.Plugin {
	return []framework.Plugin{
		unschedulable,
		taints,
		nodeAffinity,
		ports,
		resources,
		balance,
		images,
		topologySpread,
		ownerSpread,
		podAffinity,
	}
}

// normalize scales raw scores so that the best becomes MaxScore. With reverse, lower is better. It
// returns nil if all are equal.
func normalize(raw []int64, reverse bool) []int64 {
	if len(raw) == 0 {
		return nil
	}
	low, high := raw[0], raw[0]
	for _, s := range raw {
		low, high = min(low, s), max(high, s)
	}
	if low == high {
		return nil
	}
	for i, s := range raw {
		if reverse {
			raw[i] = (high - s) * framework.MaxScore / (high - low)
		} else {
			raw[i] = (s - low) * framework.MaxScore / (high - low)
		}
	}
	return raw
}
