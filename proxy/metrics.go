package proxy

import (
	"io"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// metrics uses kube-proxy's metric names, so that existing dashboards work.
type metrics struct {
	sync   prometheus.Histogram
	last   prometheus.Gauge
	failed prometheus.Counter
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		sync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "kubeproxy_sync_proxy_rules_duration_seconds", Help: "Time in seconds to sync the proxy rules to the kernel.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 15),
		}),
		last:   prometheus.NewGauge(prometheus.GaugeOpts{Name: "kubeproxy_sync_proxy_rules_last_timestamp_seconds", Help: "Time of the last successful sync of the proxy rules, in seconds since the Unix epoch."}),
		failed: prometheus.NewCounter(prometheus.CounterOpts{Name: "kubeproxy_sync_proxy_rules_failures_total", Help: "Number of failed syncs of the proxy rules."}),
	}
	if r != nil {
		r.MustRegister(m.sync, m.last, m.failed)
	}
	return m
}

func (m *metrics) observe(took time.Duration, err error) {
	m.sync.Observe(took.Seconds())
	if err != nil {
		m.failed.Inc()
		return
	}
	m.last.SetToCurrentTime()
}

// handler serves the status port. It has only the proxy's metrics, because anybody on the node can
// read them.
func (m *metrics) handler(mode Mode) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(m.sync, m.last, m.failed)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /proxyMode", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, string(mode)) })
	return mux
}
