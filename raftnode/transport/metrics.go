package transport

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/internal/hexid"
)

// metrics uses etcd's metric names. It counts only raft messages, not the infrequent snapshots and
// RPCs.
type metrics struct {
	sent, received *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer) metrics {
	counter := func(name, help, label string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "etcd", Subsystem: "network", Name: name, Help: help}, []string{label})
	}
	m := metrics{
		sent:     counter("peer_sent_bytes_total", "Number of bytes of Raft messages sent to each peer, excluding snapshots.", "To"),
		received: counter("peer_received_bytes_total", "Number of bytes of Raft messages received from each peer, excluding snapshots.", "From"),
	}
	if r != nil {
		r.MustRegister(m.sent, m.received)
	}
	return m
}

// of returns the counter of one member.
func of(counters *prometheus.CounterVec, member uint64) prometheus.Counter {
	return counters.WithLabelValues(hexid.ID(member).String())
}
