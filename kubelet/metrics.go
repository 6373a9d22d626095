package kubelet

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// metrics uses upstream's metric names where the meaning is the same.
type metrics struct {
	sandboxStart   prometheus.Histogram
	containerStart prometheus.Histogram
	evictions      *prometheus.CounterVec
	rejections     *prometheus.CounterVec
	userns         prometheus.Counter
	usernsErrors   prometheus.Counter

	// These have series for each container, so they are served apart, at /metrics/probes.
	probeRegistry *prometheus.Registry
	probes        *prometheus.CounterVec
	probeDuration *prometheus.HistogramVec
}

func newMetrics(k *Kubelet) *metrics {
	buckets := prometheus.ExponentialBuckets(0.01, 2, 14)
	m := &metrics{
		sandboxStart: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "kubelet_run_podsandbox_duration_seconds", Help: "Time in seconds to create a pod sandbox, including network setup.", Buckets: buckets,
		}),
		containerStart: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "kubelet_container_start_duration_seconds", Help: "Time in seconds to start a container, including any image pull.", Buckets: buckets,
		}),
		evictions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "kubelet_evictions", Help: "Pods evicted, by eviction signal.",
		}, []string{"eviction_signal"}),
		rejections: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "kubelet_admission_rejections_total", Help: "Pods that the node has rejected, by reason.",
		}, []string{"reason"}),
		userns: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "kubelet_started_user_namespaced_pods_total", Help: "Attempts to create a sandbox with a user namespace.",
		}),
		usernsErrors: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "kubelet_started_user_namespaced_pods_errors_total", Help: "Failed attempts to start a sandbox or container with a user namespace.",
		}),

		probeRegistry: prometheus.NewRegistry(),
		probes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "prober_probe_total", Help: "Probes of a container, by type and result.",
		}, []string{"probe_type", "container", "pod", "namespace", "pod_uid", "result"}),
		probeDuration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "prober_probe_duration_seconds", Help: "Time in seconds that a probe took.",
		}, []string{"probe_type", "container", "pod", "namespace", "pod_uid"}),
	}
	m.probeRegistry.MustRegister(m.probes, m.probeDuration)
	if k.Registerer != nil {
		k.Registerer.MustRegister(m.sandboxStart, m.containerStart, m.evictions, m.rejections, m.userns, m.usernsErrors,
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: "kubelet_node_name", Help: "Always 1, with the name of the node as a label.", ConstLabels: prometheus.Labels{"node": k.NodeName},
			}, func() float64 { return 1 }),
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{
				Name: "kubelet_running_pods", Help: "Pods that the node has admitted and that have not terminated.",
			}, func() float64 { return float64(len(k.ledger.Pods())) }))
	}
	return m
}

// probeObserver returns the function that counts the probes of a container.
func (m *metrics) probeObserver(pod *corev1.Pod, container string) func(probeType, result string, took time.Duration) {
	return func(probeType, result string, took time.Duration) {
		m.probes.WithLabelValues(probeType, container, pod.Name, pod.Namespace, string(pod.UID), result).Inc()
		m.probeDuration.WithLabelValues(probeType, container, pod.Name, pod.Namespace, string(pod.UID)).Observe(took.Seconds())
	}
}

// forgetProbes drops the series of a pod whose probes have ended.
func (m *metrics) forgetProbes(uid types.UID) {
	m.probes.DeletePartialMatch(prometheus.Labels{"pod_uid": string(uid)})
	m.probeDuration.DeletePartialMatch(prometheus.Labels{"pod_uid": string(uid)})
}
