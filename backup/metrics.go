package backup

import "github.com/prometheus/client_golang/prometheus"

// metrics show how much would be lost with the whole cluster. Only the leader updates them.
type metrics struct {
	index     prometheus.Gauge
	bytes     prometheus.Counter
	snapshots prometheus.Counter
	failures  prometheus.Counter
}

func newMetrics(r prometheus.Registerer, status func() Status) *metrics {
	m := &metrics{
		index:     prometheus.NewGauge(prometheus.GaugeOpts{Name: "xebec_backup_index", Help: "The last raft entry that can be restored from the archive."}),
		bytes:     prometheus.NewCounter(prometheus.CounterOpts{Name: "xebec_backup_log_bytes_total", Help: "Bytes of the log that were archived."}),
		snapshots: prometheus.NewCounter(prometheus.CounterOpts{Name: "xebec_backup_snapshots_total", Help: "Full snapshots that were archived."}),
		failures:  prometheus.NewCounter(prometheus.CounterOpts{Name: "xebec_backup_failures_total", Help: "Attempts to archive that failed."}),
	}
	lag := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "xebec_backup_lag_seconds",
		Help: "Time since the archive last held a restorable copy of every write. 0 on members that are not the leader.",
	}, func() float64 { return status().Lag.Seconds() })
	verified := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "xebec_backup_verified",
		Help: "1 if this member is the leader and has verified that the archive has an intact snapshot and a gapless log, otherwise 0.",
	}, func() float64 {
		if status().Verified {
			return 1
		}
		return 0
	})
	if r != nil {
		r.MustRegister(m.index, m.bytes, m.snapshots, m.failures, lag, verified)
	}
	return m
}
