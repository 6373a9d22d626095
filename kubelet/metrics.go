package kubelet

import "github.com/prometheus/client_golang/prometheus"

// metrics uses upstream's metric names where the meaning is the same.
type metrics struct {
	sandboxStart   prometheus.Histogram
	containerStart prometheus.Histogram
}

func newMetrics(r prometheus.Registerer) *metrics {
	buckets := prometheus.ExponentialBuckets(0.01, 2, 14)
	m := &metrics{
		sandboxStart: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "kubelet_run_podsandbox_duration_seconds", Help: "Time in seconds to create a pod sandbox, including network setup.", Buckets: buckets,
		}),
		containerStart: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "kubelet_container_start_duration_seconds", Help: "Time in seconds to start a container, including any image pull.", Buckets: buckets,
		}),
	}
	if r != nil {
		r.MustRegister(m.sandboxStart, m.containerStart)
	}
	return m
}
