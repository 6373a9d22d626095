package cpus

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/cpuset"

	"github.com/xebec-io/xebec/kubelet/internal/qos"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// Topology groups the CPUs at each level, from the largest groups to the smallest: sockets, NUMA nodes
// and cores.
type Topology [][]cpuset.CPUSet

// take picks n of the free CPUs, which must be enough. At each level it takes the smallest group that
// has enough of them, which keeps the larger ones whole, or else all of the largest and goes on.
func (t Topology) take(free cpuset.CPUSet, n int) cpuset.CPUSet {
	if len(t) == 0 {
		return cpuset.New(free.List()[:n]...)
	}
	taken := cpuset.New()
	for taken.Size() < n {
		left, need := free.Difference(taken), n-taken.Size()
		groups := []cpuset.CPUSet{left.Difference(cpuset.New().Union(t[0]...))} // those in no group
		for _, group := range t[0] {
			groups = append(groups, group.Intersection(left))
		}
		best := slices.MinFunc(groups, func(a, b cpuset.CPUSet) int {
			return cmp.Or(max(need-a.Size(), 0)-max(need-b.Size(), 0), a.Size()-b.Size())
		})
		taken = taken.Union(t[1:].take(best, min(need, best.Size())))
	}
	return taken
}

// assign returns the exclusive CPUs of a pod's containers, by name. An init container ends before the
// later containers start, so it borrows theirs. The pod thus takes no more than it requests.
func (t Topology) assign(pod *corev1.Pod, free cpuset.CPUSet) (map[string]cpuset.CPUSet, error) {
	containers := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	lasts := func(i int) bool { return i >= len(pod.Spec.InitContainers) || plan.IsSidecar(&containers[i]) }
	var lasting, peak int
	for i := range containers {
		n := qos.ExclusiveCPUs(pod, &containers[i])
		if peak = max(peak, lasting+n); lasts(i) {
			lasting += n
		}
	}
	if peak > free.Size() {
		return nil, fmt.Errorf("the pod needs %d exclusive CPUs, and %d are free: wait for other pods to stop, or move it to another node", peak, free.Size())
	}
	pool, sets := t.take(free, peak), map[string]cpuset.CPUSet{}
	for i, c := range containers {
		if n := qos.ExclusiveCPUs(pod, &c); n > 0 {
			if sets[c.Name] = t.take(pool, n); lasts(i) {
				pool = pool.Difference(sets[c.Name])
			}
		}
	}
	return sets, nil
}
