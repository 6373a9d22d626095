package admission

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/kubelet/internal/qos"
)

// amounts are quantities of resources, in thousandths for CPU and in units for the others.
type amounts map[corev1.ResourceName]int64

func amountsOf(list corev1.ResourceList) amounts {
	a := amounts{}
	for name, quantity := range list {
		const most = 1 << 53 // beyond any node, and low enough for sums and scaling not to overflow
		switch {
		case quantity.CmpInt64(most) > 0:
			a[name] = most
		case name == corev1.ResourceCPU:
			a[name] = quantity.MilliValue()
		default:
			a[name] = quantity.Value()
		}
	}
	return a
}

func requests(pod *corev1.Pod) amounts {
	a := amountsOf(qos.Requests(pod))
	a[corev1.ResourcePods] = 1
	return a
}

// without returns what is left of a after subtracting the requests of pods.
func (a amounts) without(pods ...*corev1.Pod) amounts {
	left := maps.Clone(a)
	for _, pod := range pods {
		for name, amount := range requests(pod) {
			left[name] -= amount
		}
	}
	maps.DeleteFunc(left, func(_ corev1.ResourceName, amount int64) bool { return amount <= 0 })
	return left
}

// fit returns how much the node lacks to run pod beside the others. If it lacks anything, the
// rejection names the first such resource.
func fit(pod *corev1.Pod, allocatable corev1.ResourceList, others []*corev1.Pod) (amounts, *Rejection) {
	capacity, wanted, used := amountsOf(allocatable), requests(pod), amounts{}
	for _, other := range others {
		for name, amount := range requests(other) {
			used[name] += amount
		}
	}
	var rejection *Rejection
	missing := amounts{}
	for _, name := range slices.Concat([]corev1.ResourceName{corev1.ResourcePods, corev1.ResourceCPU, corev1.ResourceMemory}, slices.Sorted(maps.Keys(wanted))) {
		// As upstream, ignore an extended resource that the node does not list: it may belong to the
		// whole cluster, or be provided by a resource claim.
		_, listed := capacity[name]
		if wanted[name] == 0 || wanted[name] <= capacity[name]-used[name] || !listed && strings.Contains(string(name), "/") {
			continue
		}
		missing[name] = wanted[name] + used[name] - capacity[name]
		rejection = cmp.Or(rejection, &Rejection{"OutOf" + string(name), fmt.Sprintf(
			"Node didn't have enough resource: %s, requested: %d, used: %d, capacity: %d", name, wanted[name], used[name], capacity[name])})
	}
	return missing, rejection
}

// victims returns the pods to preempt so that a critical pod gets the missing resources, or nil if
// no set of pods is enough. As upstream, it takes as few Guaranteed pods as it can, then as few
// Burstable ones, then as few BestEffort ones.
func victims(critical *corev1.Pod, missing amounts, others []*corev1.Pod) []*corev1.Pod {
	byClass := map[corev1.PodQOSClass][]*corev1.Pod{}
	for _, pod := range others {
		if !qos.Critical(pod) || !qos.Static(pod) && qos.Priority(pod) < qos.Priority(critical) {
			byClass[qos.Class(pod)] = append(byClass[qos.Class(pod)], pod)
		}
	}
	guaranteed, burstable, bestEffort := byClass[corev1.PodQOSGuaranteed], byClass[corev1.PodQOSBurstable], byClass[corev1.PodQOSBestEffort]
	if len(missing.without(slices.Concat(guaranteed, burstable, bestEffort)...)) > 0 {
		return nil
	}
	chosen := cover(missing.without(burstable...).without(bestEffort...), guaranteed)
	chosen = append(chosen, cover(missing.without(chosen...).without(bestEffort...), burstable)...)
	return append(chosen, cover(missing.without(chosen...), bestEffort)...)
}

// cover picks candidates until their requests add up to missing. Each time it takes the pod that
// leaves the least missing, and among equals the smallest.
func cover(missing amounts, candidates []*corev1.Pod) (chosen []*corev1.Pod) {
	for len(missing) > 0 && len(candidates) > 0 {
		distance := func(pod *corev1.Pod) (sum float64) {
			for name, left := range missing.without(pod) {
				share := float64(left) / float64(missing[name])
				sum += share * share
			}
			return sum
		}
		best := slices.MinFunc(candidates, func(a, b *corev1.Pod) int {
			x, y := requests(a), requests(b)
			return cmp.Or(cmp.Compare(distance(a), distance(b)),
				cmp.Compare(x[corev1.ResourceMemory], y[corev1.ResourceMemory]), cmp.Compare(x[corev1.ResourceCPU], y[corev1.ResourceCPU]))
		})
		chosen, missing = append(chosen, best), missing.without(best)
		candidates = slices.DeleteFunc(candidates, func(pod *corev1.Pod) bool { return pod == best })
	}
	return chosen
}
