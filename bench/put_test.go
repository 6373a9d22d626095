package bench_test

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
)

// BenchmarkPut has 64 clients write to 3 members with real disks, all in one process: its profile
// shows where a write goes. One iteration is a second of it.
func BenchmarkPut(b *testing.B) {
	members := etcdtest.Start(b, 3, func(c *etcd.Config) { c.FS, c.DataDir = nil, b.TempDir() })
	var cfg clientv3.Config
	for _, m := range members {
		cfg.Endpoints = append(cfg.Endpoints, m.Address)
	}
	rows := bench.Select(bench.Rows, func(r bench.Row) bool { return r.Name == "put 256 B, 64 in flight" })
	var perSecond, p99 float64
	suite := bench.Suite{
		Running: &cfg, Rows: rows[0].Then, Pairs: b.N, Duration: time.Second,
		Done: func(s bench.Sample) error {
			if s.Error != "" {
				b.Error(s.Error)
			}
			perSecond += s.PerSecond() / float64(b.N)
			p99 = max(p99, float64(s.P99.Microseconds()))
			return nil
		},
	}
	b.ResetTimer()
	if err := suite.Run(b.Context()); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(perSecond, "puts/s")
	b.ReportMetric(p99, "p99-µs")
}
