package wal

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics uses etcd's metric names, so that existing dashboards work.
type metrics struct {
	syncSeconds  prometheus.Histogram
	writeSeconds prometheus.Histogram
	writtenBytes prometheus.Gauge
}

func newMetrics() *metrics {
	return &metrics{
		syncSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "etcd", Subsystem: "disk", Name: "wal_fsync_duration_seconds",
			Help:    "Latency in seconds of fdatasync calls on the write-ahead log.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}),
		writeSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "etcd", Subsystem: "disk", Name: "wal_write_duration_seconds",
			Help:    "Latency in seconds of write calls on the write-ahead log.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}),
		writtenBytes: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "etcd", Subsystem: "disk", Name: "wal_write_bytes_total",
			Help: "Number of bytes written to the write-ahead log.",
		}),
	}
}

func (m *metrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.syncSeconds, m.writeSeconds, m.writtenBytes}
}

// register adds the metrics to r, all or none.
func (m *metrics) register(r prometheus.Registerer) error {
	if r == nil {
		return nil
	}
	for i, c := range m.all() {
		if err := r.Register(c); err != nil {
			for _, registered := range m.all()[:i] {
				r.Unregister(registered)
			}
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	return nil
}

func (m *metrics) unregister(r prometheus.Registerer) {
	if r == nil {
		return
	}
	for _, c := range m.all() {
		r.Unregister(c)
	}
}
