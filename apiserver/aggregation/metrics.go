package aggregation

import "github.com/prometheus/client_golang/prometheus"

// metrics have the names and labels of kube-aggregator's.
type metrics struct {
	unavailable *prometheus.GaugeVec
	outages     *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer) metrics {
	m := metrics{
		unavailable: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "aggregator_unavailable_apiservice",
			Help: "Whether an APIService fails its availability check: 1 if it is unavailable, 0 otherwise.",
		}, []string{"name"}),
		outages: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "aggregator_unavailable_apiservice_total",
			Help: "Number of times an APIService became unavailable, by name and reason.",
		}, []string{"name", "reason"}),
	}
	if r != nil {
		r.MustRegister(m.unavailable, m.outages)
	}
	return m
}

// forget removes the time series of a deleted APIService.
func (m metrics) forget(name string) {
	m.unavailable.DeleteLabelValues(name)
	m.outages.DeletePartialMatch(prometheus.Labels{"name": name})
}
