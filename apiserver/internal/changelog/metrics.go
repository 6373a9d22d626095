package changelog

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	size, entries       prometheus.Gauge
	failures, evictions prometheus.Counter
}

func newMetrics(r prometheus.Registerer) metrics {
	with := promauto.With(r)
	return metrics{
		size:      with.NewGauge(prometheus.GaugeOpts{Name: "xebec_history_size_bytes", Help: "Size of the change history, as it counts toward --history-size."}),
		entries:   with.NewGauge(prometheus.GaugeOpts{Name: "xebec_history_changes", Help: "Number of changes in the history."}),
		failures:  with.NewCounter(prometheus.CounterOpts{Name: "xebec_history_failures_total", Help: "Number of failed attempts to archive or trim the change history."}),
		evictions: with.NewCounter(prometheus.CounterOpts{Name: "xebec_history_evictions_total", Help: "Number of times that changes were dropped early to keep to --history-size."}),
	}
}
