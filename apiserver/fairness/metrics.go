package fairness

import "github.com/prometheus/client_golang/prometheus"

// metrics use the names of kube-apiserver, so that existing dashboards work.
type metrics struct {
	served, rejected *prometheus.CounterVec
	waited           *prometheus.HistogramVec
}

// counts holds the metrics of one FlowSchema.
type counts struct {
	served, full, late         prometheus.Counter
	servedAfter, rejectedAfter prometheus.Observer
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		served: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_flowcontrol_dispatched_requests_total",
			Help: "Number of requests dispatched by API Priority and Fairness, by priority level and flow schema.",
		}, []string{"priority_level", "flow_schema"}),
		rejected: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_flowcontrol_rejected_requests_total",
			Help: "Number of requests rejected by API Priority and Fairness because the queue was full or the wait timed out.",
		}, []string{"priority_level", "flow_schema", "reason"}),
		waited: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "apiserver_flowcontrol_request_wait_duration_seconds",
			Help:    "Time in seconds that requests waited in a priority and fairness queue, by whether they were then executed.",
			Buckets: []float64{0, .005, .02, .05, .1, .2, .5, 1, 2, 5, 10, 15, 30},
		}, []string{"priority_level", "flow_schema", "execute"}),
	}
	r.MustRegister(m.served, m.rejected, m.waited)
	return m
}

func (m *metrics) of(level, schema string) *counts {
	return &counts{
		served: m.served.WithLabelValues(level, schema),
		full:   m.rejected.WithLabelValues(level, schema, "queue-full"), late: m.rejected.WithLabelValues(level, schema, "time-out"),
		servedAfter: m.waited.WithLabelValues(level, schema, "true"), rejectedAfter: m.waited.WithLabelValues(level, schema, "false"),
	}
}

// loads collects the current state of the priority levels.
type loads struct{ *Controller }

var (
	runningMetric = prometheus.NewDesc("apiserver_flowcontrol_current_executing_requests", "Number of requests currently executing, by priority level.", []string{"priority_level"}, nil)
	waitingMetric = prometheus.NewDesc("apiserver_flowcontrol_current_inqueue_requests", "Number of requests currently queued, by priority level.", []string{"priority_level"}, nil)
	nominalMetric = prometheus.NewDesc("apiserver_flowcontrol_nominal_limit_seats", "Nominal concurrency limit of each priority level in seats, derived from its concurrency shares.", []string{"priority_level"}, nil)
	currentMetric = prometheus.NewDesc("apiserver_flowcontrol_current_limit_seats", "Current concurrency limit of each priority level in seats, after borrowing and lending.", []string{"priority_level"}, nil)
)

// Describe implements prometheus.Collector.
func (loads) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{runningMetric, waitingMetric, nominalMetric, currentMetric} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (l loads) Collect(to chan<- prometheus.Metric) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.listLocked() {
		running, waiting := m.load()
		for d, value := range map[*prometheus.Desc]int{runningMetric: running, waitingMetric: waiting, nominalMetric: m.nominal, currentMetric: m.current} {
			to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), m.spec.Name)
		}
	}
}
