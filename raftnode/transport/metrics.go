package transport

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/internal/hexid"
)

// metrics uses etcd's metric names. It counts raft messages and snapshots, but no RPCs.
type metrics struct {
	sent, received, failures, disconnects *prometheus.CounterVec
	active                                *prometheus.GaugeVec
}

func newMetrics(r prometheus.Registerer) metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help}, labels)
	}
	m := metrics{
		sent:        counter("peer_sent_bytes_total", "Number of bytes of Raft messages and snapshots sent to each peer.", "To"),
		received:    counter("peer_received_bytes_total", "Number of bytes of Raft messages and snapshots received from each peer.", "From"),
		failures:    counter("peer_sent_failures_total", "Number of Raft messages and snapshots that could not be sent to each peer.", "To"),
		disconnects: counter("disconnected_peers_total", "Number of times that the connection to each peer ended.", "Local", "Remote"),
		active: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "etcd_network_active_peers", Help: "Whether this member is connected to each peer: 1 if it is, 0 otherwise.",
		}, []string{"Local", "Remote"}),
	}
	if r != nil {
		r.MustRegister(m.sent, m.received, m.failures, m.disconnects, m.active)
	}
	return m
}

// of returns the counter of one member.
func of(counters *prometheus.CounterVec, member uint64) prometheus.Counter {
	return counters.WithLabelValues(hexid.ID(member).String())
}
