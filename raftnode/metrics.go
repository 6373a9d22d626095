package raftnode

import "github.com/prometheus/client_golang/prometheus"

// metrics uses etcd's metric names where the meaning is the same, so that etcd dashboards work.
type metrics struct {
	leaderChanges prometheus.Counter
	failed        prometheus.Counter
}

func newMetrics(registerer prometheus.Registerer, n *Node) *metrics {
	m := &metrics{
		leaderChanges: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_leader_changes_seen_total", Help: "The number of leader changes seen.",
		}),
		failed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_proposals_failed_total", Help: "The total number of failed proposals seen.",
		}),
	}
	gauge := func(name, help string, value func(Status) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return value(n.Status()) })
	}
	truth := func(b bool) float64 {
		if b {
			return 1
		}
		return 0
	}
	if registerer != nil {
		registerer.MustRegister(m.leaderChanges, m.failed,
			gauge("etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.", func(s Status) float64 { return truth(s.Leader != 0) }),
			gauge("etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise.", func(s Status) float64 { return truth(s.Leader == s.ID) }),
			gauge("etcd_server_proposals_committed_total", "The total number of consensus proposals committed.", func(s Status) float64 { return float64(s.Commit) }),
			gauge("etcd_server_proposals_applied_total", "The total number of consensus proposals applied.", func(s Status) float64 { return float64(s.Applied) }),
			gauge("etcd_server_proposals_pending", "The current number of pending proposals to commit.", func(Status) float64 { return float64(n.writes.count()) }),
		)
	}
	return m
}
