package audit

import "github.com/prometheus/client_golang/prometheus"

// metrics use the names of kube-apiserver, so that existing dashboards work.
type metrics struct {
	events   prometheus.Counter
	errors   *prometheus.CounterVec
	levels   *prometheus.CounterVec
	rejected prometheus.Counter
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		events: prometheus.NewCounter(prometheus.CounterOpts{Name: "apiserver_audit_event_total", Help: "Number of audit events generated."}),
		errors: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_audit_error_total", Help: "Number of audit events that were dropped or could not be written, by audit backend.",
		}, []string{"plugin"}),
		levels: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_audit_level_total", Help: "Number of requests, by the audit level that the policy assigned to them.",
		}, []string{"level"}),
		rejected: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "apiserver_audit_requests_rejected_total", Help: "Number of requests rejected because their audit event could not be written.",
		}),
	}
	r.MustRegister(m.events, m.errors, m.levels, m.rejected)
	return m
}
