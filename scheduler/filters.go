package scheduler

import (
	"slices"

	corev1helpers "k8s.io/component-helpers/scheduling/corev1"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// filters are the filter plugins of a profile, prepared for one pod and one snapshot.
type filters struct {
	pod         *framework.Pod
	list        []filter
	nominations *nominations
}

type filter struct {
	plugin  *framework.Plugin
	reasons func(*framework.Node) []string
}

func newFilters(plugins []framework.Plugin, pod *framework.Pod, cluster snapshot) filters {
	f := filters{pod: pod, nominations: cluster.nominations}
	for i, p := range plugins {
		if p.Filter == nil {
			continue
		}
		if reasons := p.Filter(pod, cluster.Snapshot); reasons != nil {
			f.list = append(f.list, filter{&plugins[i], reasons})
		}
	}
	return f
}

// check returns the first rejection of node. Its field by is nil if the pod fits.
//
// The pod must fit next to the node's nominated pods of equal or higher priority, so that it does
// not take the space that was freed for them. It must also fit without them, because they may never
// arrive and so cannot satisfy its affinity.
func (f filters) check(node *framework.Node) rejection {
	if nominated := f.nominatedTo(node); len(nominated) > 0 {
		if by, reasons := f.run(node.Trial(slices.Concat(node.Pods, nominated))); by != nil {
			return rejection{node, by, reasons}
		}
	}
	by, reasons := f.run(node)
	return rejection{node, by, reasons}
}

func (f filters) nominatedTo(node *framework.Node) (nominated []*framework.Pod) {
	if len(f.nominations.byNode) == 0 { // reading each node's name would miss the CPU's cache
		return nil
	}
	for _, other := range f.nominations.on(node.Name) {
		if other.UID != f.pod.UID && priority(other) >= priority(f.pod) {
			nominated = append(nominated, other)
		}
	}
	return nominated
}

func (f filters) run(node *framework.Node) (*filter, []string) {
	for i := range f.list {
		if reasons := f.list[i].reasons(node); len(reasons) > 0 {
			return &f.list[i], reasons
		}
	}
	return nil, nil
}

func priority(pod *framework.Pod) int32 { return corev1helpers.PodPriority(pod.Pod) }
