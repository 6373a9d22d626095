package persistent

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	summary "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
)

// Collector returns upstream's kubelet_volume_stats_* metrics, with one series per claim.
func (m *Manager) Collector() prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("kubelet_volume_stats_"+name, help, []string{"namespace", "persistentvolumeclaim"}, nil)
	}
	return &collector{m, [...]*prometheus.Desc{
		desc("capacity_bytes", "Size of the volume, in bytes."),
		desc("available_bytes", "Bytes that can still be written to the volume."),
		desc("used_bytes", "Bytes in use in the volume."),
		desc("inodes", "Inodes that the volume can hold."),
		desc("inodes_free", "Free inodes in the volume."),
		desc("inodes_used", "Inodes in use in the volume."),
	}}
}

type collector struct {
	m     *Manager
	descs [6]*prometheus.Desc
}

func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, desc := range c.descs {
		to <- desc
	}
}

func (c *collector) Collect(to chan<- prometheus.Metric) {
	seen := map[summary.PVCReference]bool{}
	for _, volumes := range c.m.Usage(context.Background()) {
		for _, v := range volumes {
			if v.PVCRef == nil || seen[*v.PVCRef] {
				continue
			}
			seen[*v.PVCRef] = true
			for i, value := range [...]*uint64{v.CapacityBytes, v.AvailableBytes, v.UsedBytes, v.Inodes, v.InodesFree, v.InodesUsed} {
				to <- prometheus.MustNewConstMetric(c.descs[i], prometheus.GaugeValue, float64(*value), v.PVCRef.Namespace, v.PVCRef.Name)
			}
		}
	}
}
