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
		index:     prometheus.NewGauge(prometheus.GaugeOpts{Name: "xebec_backup_index", Help: "Index of the last Raft entry that can be restored from the backup archive."}),
		bytes:     prometheus.NewCounter(prometheus.CounterOpts{Name: "xebec_backup_log_bytes_total", Help: "Number of bytes of the Raft log written to the backup archive."}),
		snapshots: prometheus.NewCounter(prometheus.CounterOpts{Name: "xebec_backup_snapshots_total", Help: "Number of full snapshots written to the backup archive."}),
		failures:  prometheus.NewCounter(prometheus.CounterOpts{Name: "xebec_backup_failures_total", Help: "Number of backup failures: failed writes to the archive, and audits that failed or found damage."}),
	}
	lag := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "xebec_backup_lag_seconds",
		Help: "Time in seconds since the backup archive last held a restorable copy of every write. It is 0 on members that are not the leader.",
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
