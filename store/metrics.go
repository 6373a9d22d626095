package store

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics uses etcd's metric names, so that existing dashboards work.
type metrics struct {
	registerer prometheus.Registerer
	collectors []prometheus.Collector

	ranges, puts, deletes, txns, compacted prometheus.Counter
}

// newSyncSeconds returns the one metric that is needed before the database is open. A commit of
// etcd's backend is the sync of its file, whereas a commit here only changes memory.
func newSyncSeconds() prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "etcd_disk_backend_commit_duration_seconds", Help: "Time in seconds to sync a file of the database.",
		Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
	})
}

func newMetrics(s *Store, registerer prometheus.Registerer) (*metrics, error) {
	m := &metrics{registerer: registerer}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Namespace: "etcd", Subsystem: "mvcc", Name: name, Help: help})
		m.collectors = append(m.collectors, c)
		return c
	}
	gauge := func(subsystem, name, help string, value func() float64) {
		m.collectors = append(m.collectors, prometheus.NewGaugeFunc(
			prometheus.GaugeOpts{Namespace: "etcd", Subsystem: subsystem, Name: name, Help: help}, value))
	}
	m.ranges = counter("range_total", "Number of range requests seen by this member.")
	m.puts = counter("put_total", "Number of put requests seen by this member.")
	m.deletes = counter("delete_total", "Number of delete requests seen by this member.")
	m.txns = counter("txn_total", "Number of transactions seen by this member.")
	m.compacted = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "etcd_debugging_mvcc_db_compaction_keys_total", Help: "Number of versions of keys that compaction has removed.",
	})
	m.collectors = append(m.collectors, m.compacted, s.syncSeconds)
	gauge("mvcc", "db_total_size_in_bytes", "Size of the database on disk in bytes.", func() float64 {
		total, _ := s.Size()
		return float64(total)
	})
	gauge("mvcc", "db_total_size_in_use_in_bytes", "Size in bytes of the part of the database that is in use.", func() float64 {
		_, inUse := s.Size()
		return float64(inUse)
	})
	gauge("debugging_mvcc", "keys_total", "Number of keys in the store.", func() float64 {
		v := s.view.Load()
		return float64(v.keys.Len())
	})
	gauge("debugging_mvcc", "current_revision", "Current revision of the store.", func() float64 { return float64(s.Revision()) })
	gauge("debugging_mvcc", "compact_revision", "Revision of the last compaction of the store.", func() float64 { return float64(s.CompactRevision()) })
	gauge("debugging_mvcc", "watcher_total", "Number of active watchers.", func() float64 { return float64(s.events.Watchers()) })
	gauge("debugging_mvcc", "slow_watcher_total", "Number of watchers that have fallen behind.", func() float64 { return float64(s.events.Slow()) })
	gauge("debugging_store", "cache_bytes", "Size in bytes of the in-memory value cache.", func() float64 { return float64(s.cache.Bytes()) })
	if registerer == nil {
		return m, nil
	}
	for i, c := range m.collectors {
		if err := registerer.Register(c); err != nil {
			m.collectors = m.collectors[:i]
			m.unregister()
			return nil, errors.Join(errors.New("register metrics"), err)
		}
	}
	return m, nil
}

func (m *metrics) unregister() {
	if m.registerer == nil {
		return
	}
	for _, c := range m.collectors {
		m.registerer.Unregister(c)
	}
}
