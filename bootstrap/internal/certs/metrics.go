package certs

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	expiry   *prometheus.GaugeVec
	failures prometheus.Counter
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		expiry: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "xebec_certificate_expiration_timestamp_seconds", Help: "Expiration time of each certificate that this process uses, in seconds since the Unix epoch.",
		}, []string{"certificate"}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "xebec_certificate_renewal_failures_total", Help: "Number of failed attempts to renew certificates.",
		}),
	}
	r.MustRegister(m.expiry, m.failures)
	return m
}
