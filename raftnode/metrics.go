package raftnode

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics uses etcd's metric names where the meaning is the same, so that etcd dashboards work.
type metrics struct {
	leaderChanges  prometheus.Counter
	failed         prometheus.Counter
	lateHeartbeats prometheus.Counter
	saveSeconds    prometheus.Histogram

	lastHeartbeat time.Time // zero unless this member leads; only steps use it
}

func newMetrics(registerer prometheus.Registerer, n *Node) *metrics {
	m := &metrics{
		leaderChanges: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_leader_changes_seen_total", Help: "Number of leader changes seen by this member.",
		}),
		failed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_proposals_failed_total", Help: "Number of Raft proposals that failed.",
		}),
		lateHeartbeats: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_heartbeat_send_failures_total", Help: "Number of heartbeats that this member sent more than an interval late.",
		}),
		saveSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_debugging_snap_save_total_duration_seconds", Help: "Time in seconds to save a snapshot.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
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
		registerer.MustRegister(m.leaderChanges, m.failed, m.lateHeartbeats, m.saveSeconds,
			gauge("etcd_server_has_leader", "Whether this member knows of a leader: 1 if it does, 0 otherwise.", func(s Status) float64 { return truth(s.Leader != 0) }),
			gauge("etcd_server_is_leader", "Whether this member is the leader: 1 if it is, 0 otherwise.", func(s Status) float64 { return truth(s.Leader == s.ID) }),
			gauge("etcd_server_proposals_committed_total", "Number of Raft entries committed (the commit index).", func(s Status) float64 { return float64(s.Commit) }),
			gauge("etcd_server_proposals_applied_total", "Number of Raft entries applied (the applied index).", func(s Status) float64 { return float64(s.Applied) }),
			gauge("xebec_store_disk_stalled", "Whether this member's disk is stalled or much slower than its peers': 1 if it is, 0 otherwise.", func(s Status) float64 { return truth(s.Disk.Fault != DiskOK) }),
			gauge("etcd_server_proposals_pending", "Number of Raft proposals from this member that are still pending.", func(Status) float64 { return float64(n.writes.count()) }),
		)
	}
	return m
}

// ticked counts a late heartbeat for each peer if a leader's ticks of one heartbeat interval have
// taken more than two.
func (m *metrics) ticked(c *Core, now time.Time) {
	switch {
	case !c.leader.Leading || c.alone:
		m.lastHeartbeat = time.Time{}
	case c.now%c.cfg.HeartbeatTicks == 0:
		if !m.lastHeartbeat.IsZero() && now.Sub(m.lastHeartbeat) > 2*c.heartbeatInterval() {
			conf := c.applied.ConfState
			m.lateHeartbeats.Add(float64(max(len(conf.GetVoters())+len(conf.GetLearners())-1, 0)))
		}
		m.lastHeartbeat = now
	}
}
