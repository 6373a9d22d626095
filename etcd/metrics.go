package etcd

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/version"

	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/hexid"
)

// Thresholds for slow operations, as in etcd.
const (
	slowApply = 100 * time.Millisecond
	slowRead  = 500 * time.Millisecond
)

// metrics uses etcd's metric names, so that existing dashboards and alerts work. The store, the log
// and raft register further metrics.
type metrics struct {
	applySeconds                        prometheus.Histogram
	slowApplies, slowReads, failedReads prometheus.Counter
	granted, revoked, renewed, expired  prometheus.Counter
	roundTrip                           *prometheus.HistogramVec
	knownPeers                          *prometheus.GaugeVec
}

func newMetrics(m *Member, registerer prometheus.Registerer) (*metrics, error) {
	out := &metrics{}
	var all []prometheus.Collector
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		all = append(all, c)
		return c
	}
	gauge := func(name, help string, labels prometheus.Labels, value func() float64) {
		all = append(all, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help, ConstLabels: labels}, value))
	}
	one := func() float64 { return 1 }

	out.applySeconds = prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "etcd_server_apply_duration_seconds", Help: "Time in seconds to apply a batch of committed requests.",
		Buckets: prometheus.ExponentialBuckets(0.0001, 2, 20), ConstLabels: prometheus.Labels{"version": "v3", "op": "Batch", "success": "true"},
	})
	out.roundTrip = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "etcd_network_peer_round_trip_time_seconds", Help: "Round-trip time in seconds of corruption check requests, by peer.",
		Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
	}, []string{"To"})
	out.knownPeers = prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "etcd_network_known_peers", Help: "Set to 1 for each member of the cluster, and to 0 for each removed one.",
		ConstLabels: prometheus.Labels{"Local": hexid.ID(m.id.Member).String()},
	}, []string{"Remote"})
	all = append(all, out.knownPeers, out.applySeconds, out.roundTrip, alarmCollector{m.alarms})

	out.slowApplies = counter("etcd_server_slow_apply_total", "Number of batches that took more than 100 ms to apply.")
	out.slowReads = counter("etcd_server_slow_read_indexes_total", "Number of linearizable reads that waited more than 500 ms for a read index.")
	out.failedReads = counter("etcd_server_read_indexes_failed_total", "Number of linearizable reads that failed to obtain a read index.")
	out.granted = counter("etcd_debugging_lease_granted_total", "Number of leases granted through this member.")
	out.revoked = counter("etcd_debugging_lease_revoked_total", "Number of leases revoked by clients through this member.")
	out.renewed = counter("etcd_debugging_lease_renewed_total", "Number of lease renewals handled while this member was the leader.")
	out.expired = counter("etcd_debugging_server_lease_expired_total", "Number of leases that expired while this member was the leader.")

	gauge("etcd_server_quota_backend_bytes", "Storage quota of the database in bytes.", nil, func() float64 { return float64(m.space.Limit()) })
	gauge("etcd_server_is_learner", "Whether this member is a learner: 1 if it is, 0 otherwise.", nil, func() float64 {
		if m.Learner() {
			return 1
		}
		return 0
	})
	gauge("xebec_store_follow_lag_seconds", "Time since this store was last known to have all of its source's data, or +Inf while it cannot follow. Members that have another one as their leader, and stores that follow none, report 0.", nil, m.followLag)
	gauge("etcd_server_id", "Always 1. The label is the ID of this member.", prometheus.Labels{"server_id": hexid.ID(m.id.Member).String()}, one)
	gauge("etcd_server_version", "Always 1. The label is the etcd version whose API this member implements.", prometheus.Labels{"server_version": version.Version}, one)
	gauge("etcd_cluster_version", "Always 1. The label is the major and minor etcd version whose API this member implements.", prometheus.Labels{"cluster_version": version.Cluster(version.Version)}, one)
	gauge("etcd_server_go_version", "Always 1. The label is the Go version that the binary was built with.", prometheus.Labels{"server_go_version": runtime.Version()}, one)

	if registerer == nil {
		return out, nil
	}
	for _, c := range all {
		if err := registerer.Register(c); err != nil {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	return out, nil
}

// registrations records the registered collectors, so that a member can be reopened after a repair.
type registrations struct {
	prometheus.Registerer
	all []prometheus.Collector
}

func (r *registrations) Register(c prometheus.Collector) error {
	err := r.Registerer.Register(c)
	if err == nil {
		r.all = append(r.all, c)
	}
	return err
}

func (r *registrations) MustRegister(all ...prometheus.Collector) {
	for _, c := range all {
		if err := r.Register(c); err != nil {
			panic(err)
		}
	}
}

// unregister unregisters all collectors. It is harmless that some components have already done so
// in Close.
func (r *registrations) unregister() {
	for _, c := range r.all {
		r.Unregister(c)
	}
	r.all = nil
}

func (m *metrics) applied(took time.Duration) {
	if m == nil {
		return
	}
	m.applySeconds.Observe(took.Seconds())
	if took > slowApply {
		m.slowApplies.Inc()
	}
}

func (m *metrics) synced(took time.Duration, err error) {
	if took > slowRead {
		m.slowReads.Inc()
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		m.failedReads.Inc()
	}
}

func (m *metrics) membersChanged(list membership.List) {
	for _, member := range list.Members {
		m.knownPeers.WithLabelValues(hexid.ID(member.ID).String()).Set(1)
	}
	for id := range list.Removed {
		m.knownPeers.WithLabelValues(hexid.ID(id).String()).Set(0)
	}
}

// alarmCollector exports a gauge of 1 for every active alarm.
type alarmCollector struct{ *alarms }

var alarmDesc = prometheus.NewDesc("etcd_debugging_server_alarms", "Set to 1 for each active alarm, by member and alarm type.", []string{"server_id", "alarm_type"}, nil)

func (alarmCollector) Describe(out chan<- *prometheus.Desc) { out <- alarmDesc }

func (c alarmCollector) Collect(out chan<- prometheus.Metric) {
	for _, a := range c.Load().all {
		out <- prometheus.MustNewConstMetric(alarmDesc, prometheus.GaugeValue, 1,
			hexid.ID(a.Member).String(), a.Kind.String())
	}
}
