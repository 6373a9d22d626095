package component

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	set      *Set
	failures *prometheus.CounterVec
	healthy  *prometheus.Desc
}

func newMetrics(r prometheus.Registerer, s *Set) *metrics {
	m := &metrics{
		set: s,
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "xebec_component_failures_total", Help: "Number of errors and panics of each supervised component.",
		}, []string{"component"}),
		healthy: prometheus.NewDesc("xebec_component_healthy", "Whether a supervised component is healthy: 1 if it reports no problem, 0 otherwise.", []string{"component"}, nil),
	}
	if r != nil {
		r.MustRegister(m.failures, m)
	}
	return m
}

func (m *metrics) Describe(to chan<- *prometheus.Desc) { to <- m.healthy }

func (m *metrics) Collect(to chan<- prometheus.Metric) {
	for _, s := range m.set.Statuses() {
		value := 0.0
		if s.Problem == "" {
			value = 1
		}
		to <- prometheus.MustNewConstMetric(m.healthy, prometheus.GaugeValue, value, s.Name)
	}
}

// Registerer registers the metrics of one attempt of a component, so that the next attempt can
// register the same names.
type Registerer struct {
	prometheus.Registerer

	mu         sync.Mutex
	collectors []prometheus.Collector
}

// NewRegisterer wraps the registerer of the process. Call Release when the attempt ends.
func NewRegisterer(r prometheus.Registerer) *Registerer { return &Registerer{Registerer: r} }

// Register implements prometheus.Registerer.
func (r *Registerer) Register(c prometheus.Collector) error {
	if err := r.Registerer.Register(c); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.collectors = append(r.collectors, c)
	return nil
}

// MustRegister implements prometheus.Registerer.
func (r *Registerer) MustRegister(collectors ...prometheus.Collector) {
	for _, c := range collectors {
		if err := r.Register(c); err != nil {
			panic(err)
		}
	}
}

// Release unregisters everything that was registered through r.
func (r *Registerer) Release() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.collectors {
		r.Unregister(c)
	}
	r.collectors = nil
}
