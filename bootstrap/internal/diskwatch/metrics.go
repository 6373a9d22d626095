package diskwatch

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/xebec-io/xebec/internal/diskspace"
)

type metrics struct{ full, size, available, inodes, freeInodes *prometheus.GaugeVec }

// newMetrics uses the names of Prometheus' node exporter.
func newMetrics(r prometheus.Registerer) metrics {
	labels := []string{"mountpoint"}
	return metrics{
		full: promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{
			Name: "xebec_disk_full", Help: "Whether a disk of this master or node is out of space or inodes: 1 if it is, 0 otherwise.",
		}, labels),
		size: promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{
			Name: "node_filesystem_size_bytes", Help: "Size of a disk with the data of this master or node, in bytes.",
		}, labels),
		available: promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{
			Name: "node_filesystem_avail_bytes", Help: "Free space of a disk, without what only root may use, in bytes.",
		}, labels),
		inodes: promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{
			Name: "node_filesystem_files", Help: "Number of inodes of a disk.",
		}, labels),
		freeInodes: promauto.With(r).NewGaugeVec(prometheus.GaugeOpts{
			Name: "node_filesystem_files_free", Help: "Number of free inodes of a disk.",
		}, labels),
	}
}

// record leaves out the figures of a disk that could not be measured.
func (m metrics) record(mountPoint string, d diskspace.Disk, err error) {
	var full float64
	if err == nil && d.Full() {
		full = 1
	}
	m.full.WithLabelValues(mountPoint).Set(full)
	for gauge, value := range map[*prometheus.GaugeVec]int64{m.size: d.Total.Bytes, m.available: d.Available.Bytes, m.inodes: d.Total.Inodes, m.freeInodes: d.Free.Inodes} {
		if err != nil {
			gauge.DeleteLabelValues(mountPoint)
		} else {
			gauge.WithLabelValues(mountPoint).Set(float64(value))
		}
	}
}
