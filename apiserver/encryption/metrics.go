package encryption

import "github.com/prometheus/client_golang/prometheus"

// metrics use the names of kube-apiserver, so that existing dashboards work.
type metrics struct {
	transformations *prometheus.CounterVec
	reloads         *prometheus.CounterVec
	configuration   *prometheus.GaugeVec
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		transformations: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_storage_transformation_operations_total",
			Help: "Number of encryption (to_storage) and decryption (from_storage) operations, by status.",
		}, []string{"transformation_type", "status"}),
		reloads: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_encryption_config_controller_automatic_reloads_total",
			Help: "Number of automatic reloads of the encryption configuration, by status.",
		}, []string{"status"}),
		configuration: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "apiserver_encryption_config_controller_last_config_info",
			Help: "Always 1. The label is the hash of the encryption configuration in use, which is the same on all API servers that are up to date.",
		}, []string{"hash"}),
	}
	r.MustRegister(m.transformations, m.reloads, m.configuration)
	return m
}

func (m *metrics) transformed(direction string, err error) {
	status := "OK"
	if err != nil {
		status = "failure"
	}
	m.transformations.WithLabelValues(direction, status).Inc()
}

func (m *metrics) reloaded(err error) {
	status := "success"
	if err != nil {
		status = "failure"
	}
	m.reloads.WithLabelValues(status).Inc()
}

func (m *metrics) config(hash string) {
	m.configuration.Reset()
	m.configuration.WithLabelValues(hash).Set(1)
}
