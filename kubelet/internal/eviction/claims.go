package eviction

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/kubelet/internal/stats"
)

// holdsClaims reports whether a signal is the free space of the kubelet's file system.
func (n Node) holdsClaims(s Signal) bool { return s == NodeFS || s == ImageFS && n.SharedDisk }

// overrun is a volume whose size is not enforced, and that holds more than its claim.
type overrun struct {
	claim      summary.PVCReference
	used, size int64
}

func (o overrun) excess() int64 { return o.used - o.size }

// blame returns the claim that explains a shortage of disk space: it exceeds its size by at least the
// shortage, and by more than any pod exceeds its request. The claim may have been that large for
// long, so there is none while the eviction of one pod would end the shortage with room to spare.
func blame(volumes map[types.UID][]summary.VolumeStats, pods []stats.Pod, shortage, spare int64, sharedDisk bool) (worst overrun, ok bool) {
	least := shortage
	for i := range pods {
		used, requested := usage(NodeFS, &pods[i], sharedDisk)
		if used-requested >= shortage+spare {
			return overrun{}, false
		}
		least = max(least, used-requested)
		for _, v := range volumes[pods[i].Object.UID] {
			if o := (overrun{*v.PVCRef, int64(*v.UsedBytes), int64(*v.CapacityBytes)}); o.excess() > worst.excess() {
				worst = o
			}
		}
	}
	return worst, worst.excess() >= least
}

// stopOverrun evicts the pods of a claim that has caused the pressure, and reports whether there is
// one. That stops the growth but frees nothing, so the other pods would be evicted next, in vain.
// They are spared until half of the remaining space is gone too.
func (c Config) stopOverrun(ctx context.Context, o Observation, volumes map[types.UID][]summary.VolumeStats, pods []stats.Pod, sharedDisk bool) bool {
	threshold := c.Thresholds.of(o.Signal, o.Capacity)
	worst, ok := blame(volumes, pods, threshold-o.Available, threshold/10, sharedDisk)
	if !ok {
		return false
	}
	const mebibyte = 1 << 20
	cause := fmt.Sprintf("%s%s/%s, which holds %s and has asked for %s",
		clusterapi.FilledByClaim, worst.claim.Namespace, worst.claim.Name, bytes(cmp.Or(worst.used/mebibyte*mebibyte, worst.used)), bytes(worst.size))
	for _, p := range pods {
		if slices.ContainsFunc(volumes[p.Object.UID], func(v summary.VolumeStats) bool { return *v.PVCRef == worst.claim }) {
			c.Evict(ctx, Eviction{Pod: p.Object, Signal: o.Signal, Message: "The node was low on resource: ephemeral-storage, " + cause + ". "})
		}
	}
	after, _ := c.Observe(ctx) // Without a measurement, the earlier one counts.
	for _, now := range c.Thresholds.crossed(after.Observations) {
		if now.Signal == o.Signal {
			o = now
		}
	}
	c.Pressure.explainDisk(cause, o.Available/2)
	c.Changed()
	return true
}
