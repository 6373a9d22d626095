package certs

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	expiry   *prometheus.GaugeVec
	failures prometheus.Counter
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		expiry: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "xebec_certificate_expiration_timestamp_seconds", Help: "When a certificate that this process uses expires, in Unix time.",
		}, []string{"certificate"}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "xebec_certificate_renewal_failures_total", Help: "Failed attempts to renew certificates.",
		}),
	}
	r.MustRegister(m.expiry, m.failures)
	return m
}
