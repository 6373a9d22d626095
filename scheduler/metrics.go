package scheduler

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics use the names of kube-scheduler, for existing dashboards.
type metrics struct {
	attempts *prometheus.CounterVec
	duration *prometheus.HistogramVec
	pending  *prometheus.GaugeVec
	victims  prometheus.Histogram
}

// The values of the label result.
const (
	scheduled     = "scheduled"
	unschedulable = "unschedulable"
	failed        = "error"
)

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		attempts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "scheduler_schedule_attempts_total", Help: "Scheduling attempts, by result.",
		}, []string{"result"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "scheduler_scheduling_attempt_duration_seconds", Help: "Duration of a scheduling attempt, without the binding.",
			Buckets: prometheus.ExponentialBuckets(1e-4, 2, 15),
		}, []string{"result"}),
		pending: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "scheduler_pending_pods", Help: "Pods without a node, by the queue they wait in.",
		}, []string{"queue"}),
		victims: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "scheduler_preemption_victims", Help: "Pods that one preemption deletes.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 7),
		}),
	}
	if r != nil {
		r.MustRegister(m.attempts, m.duration, m.pending, m.victims)
	}
	return m
}

func (m *metrics) attempted(result string, took time.Duration) {
	m.attempts.WithLabelValues(result).Inc()
	m.duration.WithLabelValues(result).Observe(took.Seconds())
}

func (m *metrics) observeQueue(q *queue) {
	active, backoff, unschedulable := q.counts()
	m.pending.WithLabelValues("active").Set(float64(active))
	m.pending.WithLabelValues("backoff").Set(float64(backoff))
	m.pending.WithLabelValues("unschedulable").Set(float64(unschedulable))
}
