package plan

import (
	"cmp"
	"hash/fnv"
	"math"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"

	api "github.com/xebec-io/xebec/internal/apis/federationapi"
)

// settleTime is how long a member must have been available before its ready replicas are believed.
// A cluster that has just started still shows those that it had when it stopped.
const settleTime = 10 * time.Second

// apportion divides total in proportion to weights, by the D'Hondt method: when total grows, no
// share shrinks. Ties go to the lower index. If all weights are zero they count as equal.
func apportion(total int64, weights []int64) []int64 {
	weights = slices.Clone(weights)
	var sum int64
	for i := range weights {
		weights[i] = min(weights[i], math.MaxInt32) // so that no product overflows
		sum += weights[i]
	}
	if sum == 0 {
		weights, sum = slices.Repeat([]int64{1}, len(weights)), int64(len(weights))
	}
	shares, left := make([]int64, len(weights)), total
	for i, w := range weights {
		shares[i] = total * w / sum
		left -= shares[i]
	}
	for ; left > 0 && len(shares) > 0; left-- {
		best := 0
		for i, w := range weights {
			if w*(shares[best]+1) > weights[best]*(shares[i]+1) {
				best = i
			}
		}
		shares[best]++
	}
	return shares
}

// divide sets the replicas of each slot, of which those without a target are being left.
//
// Every selected member has a share, whatever its health. A lost member keeps its own, because it may
// only be cut off and still serving. The others run that share as well.
func divide(total int64, object string, slots []*slot) {
	selected := slices.DeleteFunc(slices.Clone(slots), func(s *slot) bool { return s.target == nil })
	// The order breaks ties, and differs by object so that single replicas do not all go to one member.
	position := func(s *slot) uint64 {
		h := fnv.New64()
		h.Write([]byte(s.member.Name + "/" + object))
		return h.Sum64()
	}
	slices.SortFunc(selected, func(a, b *slot) int { return cmp.Compare(position(a), position(b)) })

	var orphaned int64
	var spare []*slot
	for i, share := range shares(total, selected) {
		s := selected[i]
		s.share, s.count = share, share
		if s.lost {
			orphaned += share
		} else if s.member.Available {
			spare = append(spare, s)
		}
	}
	for i, extra := range apportion(orphaned, each(spare, (*slot).weight)) {
		spare[i].count += extra
	}
	holdSurplus(slots)
}

func shares(total int64, selected []*slot) []int64 {
	weights := each(selected, (*slot).weight)
	if selected[0].target.Placement.Spec.Replicas == api.DivideByWeight {
		return apportion(total, weights)
	}
	// Free capacity changes with every pod, so it decides only about replicas that are new.
	current := each(selected, func(s *slot) int64 { return s.previous().Share })
	var sum int64
	for _, n := range current {
		sum += n
	}
	if total <= sum {
		return apportion(total, current)
	}
	for i, more := range apportion(total-sum, weights) {
		current[i] += more
	}
	return current
}

// holdSurplus lets members keep ready replicas that they are to give up, for as long as the members
// that take them over have not made them ready.
func holdSurplus(slots []*slot) {
	var missing int64
	for _, s := range slots {
		switch {
		case s.lost:
		case s.member.Available && s.member.For >= settleTime:
			missing += max(0, s.count-s.readyReplicas())
		default:
			missing += s.count
		}
	}
	for _, s := range slots {
		if s.member.Available {
			held := min(missing, max(0, s.readyReplicas()-s.count))
			s.count, s.holding, missing = s.count+held, held > 0, missing-held
		}
	}
}

// weight returns the member's weight, or the number of pods that it has room for.
func (s *slot) weight() int64 {
	spec := s.target.Placement.Spec
	if spec.Replicas == api.DivideByWeight {
		if weight, ok := spec.Weights[s.member.Name]; ok {
			return int64(weight)
		}
		return 1
	}
	if !s.member.Available {
		return 0
	}
	room := s.member.Free.Pods().Value()
	if pod := podOf(s.target.Manifest); pod != nil {
		for _, c := range slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers) {
			for name, limit := range c.Resources.Limits { // a request defaults to the limit, but not in a template
				if _, set := c.Resources.Requests[name]; !set {
					room = min(room, fitting(s.member.Free, corev1.ResourceList{name: limit}))
				}
			}
		}
		room = min(room, fitting(s.member.Free, resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{})))
	}
	return max(room, 0)
}

// fitting returns how often a request for CPU and memory fits into what is free.
func fitting(free, request corev1.ResourceList) int64 {
	n := int64(math.MaxInt32)
	if cpu := request.Cpu().MilliValue(); cpu > 0 {
		n = min(n, free.Cpu().MilliValue()/cpu)
	}
	if memory := request.Memory().Value(); memory > 0 {
		n = min(n, free.Memory().Value()/memory)
	}
	return n
}

func each(slots []*slot, value func(*slot) int64) []int64 {
	values := make([]int64, len(slots))
	for i, s := range slots {
		values[i] = value(s)
	}
	return values
}
