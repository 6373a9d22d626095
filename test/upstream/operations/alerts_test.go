//go:build differential

package operations

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/internal/wait"
)

// repeat calls f in the background until the test ends. Faults make its requests fail.
func repeat(t *testing.T, pause time.Duration, f func(context.Context)) {
	var loop sync.WaitGroup
	t.Cleanup(loop.Wait)
	loop.Go(func() {
		for wait.For(t.Context(), pause) {
			f(t.Context())
		}
	})
}

func TestAlerts(t *testing.T) {
	mixin, members := loadMixin(t), startCluster(t, xebec(t), "--quota-backend-bytes=60000000")
	p, m := startPrometheus(t, mixin, members), members[0]
	await := func(t *testing.T, query string, result bool) {
		t.Helper()
		waittest.Retry(t, func(context.Context) error { return p.expect(query, result) })
	}
	_, err := pb.NewWatchClient(m).Watch(t.Context())
	check(t, err)
	_, err = pb.NewLeaseClient(m).LeaseKeepAlive(t.Context())
	check(t, err)
	for _, query := range mixin.Queries {
		if strings.Contains(query, "bidi_stream") {
			query += " == 1"
		}
		await(t, strings.NewReplacer("$cluster", "etcd", "$__rate_interval", "20s").Replace(query), true)
	}
	// A busy machine is slow without any fault, and a new database grows.
	await(t, `ALERTS{alertname!~".*(Slow|Durations|Growth)"}`, false)

	// The store reclaims space by itself, so no fault keeps it fragmented.
	covered := "etcdDatabaseHighFragmentationRatio"
	await(t, "etcd_mvcc_db_total_size_in_use_in_bytes <= etcd_mvcc_db_total_size_in_bytes", true)
	fault := func(name, alerts string, cause func(*testing.T)) {
		covered += " " + alerts
		t.Run(name, func(t *testing.T) {
			cause(t)
			for _, rule := range mixin.Rules {
				if strings.Contains(alerts, rule["alert"].(string)) {
					await(t, fmt.Sprintf(`ALERTS{alertstate="firing",alertname=%q,severity=%q}`, rule["alert"], rule["labels"].(map[string]any)["severity"]), true)
				}
			}
		})
	}
	fault("elections", "etcdHighNumberOfLeaderChanges", func(t *testing.T) {
		repeat(t, 2*time.Second, func(ctx context.Context) {
			for i, from := range members {
				to, _ := pb.NewMaintenanceClient(members[(i+1)%3]).Status(ctx, &pb.StatusRequest{})
				pb.NewMaintenanceClient(from).MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: to.GetHeader().GetMemberId()})
			}
		})
	})
	fault("pauses", "etcdMemberCommunicationSlow", func(t *testing.T) {
		repeat(t, 10*time.Millisecond, func(ctx context.Context) {
			for _, m := range members {
				m.Process.Signal(syscall.SIGSTOP)
				wait.For(ctx, 600*time.Millisecond)
				m.Process.Signal(syscall.SIGCONT)
			}
		})
		await(t, "increase(etcd_server_heartbeat_send_failures_total[20s]) > 5", true)
	})
	value := make([]byte, 200_000)
	rand.Read(value)
	fault("slow disks", "etcdHighFsyncDurations etcdHighCommitDurations etcdGRPCRequestsSlow", func(t *testing.T) {
		for _, m := range members {
			run(t, "strace", "-f", "-o", "/dev/null", "-p", fmt.Sprint(m.Process.Pid), "-e", "inject=fsync,fdatasync:delay_enter=1200ms")
		}
		repeat(t, time.Second, func(ctx context.Context) { m.put(ctx, value) })
	})
	fault("growth", "etcdExcessiveDatabaseGrowth etcdDatabaseQuotaLowSpace", func(t *testing.T) {
		repeat(t, 20*time.Millisecond, func(ctx context.Context) { m.put(ctx, value) })
	})
	fault("a lost member that is no target", "etcdMembersDown", func(t *testing.T) {
		p.scrape(t, members[:2])
		await(t, "count(up) == 2", true)
		await(t, `ALERTS{alertname="etcdMembersDown"}`, false)
		members[2].kill()
	})
	fault("no quorum", "etcdInsufficientMembers etcdNoLeader etcdHighNumberOfFailedProposals etcdHighNumberOfFailedGRPCRequests", func(t *testing.T) {
		await(t, `ALERTS{alertname=~".*Failed.*"}`, false)
		members[1].kill()
		for range 50 {
			repeat(t, time.Millisecond, func(ctx context.Context) {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				pb.NewKVClient(m).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key})
			})
		}
	})
	for _, rule := range mixin.Rules {
		if !strings.Contains(covered, rule["alert"].(string)) {
			t.Errorf("no fault raises %s", rule["alert"])
		}
	}
	t.Logf("%d rules, %d queries", len(mixin.Rules), len(mixin.Queries))
}

// A metric that both export has the same type, label names and buckets.
func TestMetricShapes(t *testing.T) {
	shapes := func(command ...string) map[string]string {
		members, all := startCluster(t, command), map[string]string{}
		members[2].kill()
		waittest.UntilTrue(t, "the metrics of peers appear", func() bool {
			for _, m := range members[:2] {
				_, text := get(m.metrics + "/metrics")
				parser := expfmt.NewTextParser(model.UTF8Validation)
				families, err := parser.TextToMetricFamilies(strings.NewReader(text))
				check(t, err)
				for name, f := range families {
					all[name] = f.GetType().String()
					for _, label := range f.Metric[0].Label {
						all[name] += " " + label.GetName()
					}
					for _, bucket := range f.Metric[0].GetHistogram().GetBucket() {
						all[name] += fmt.Sprint(" ", bucket.GetUpperBound())
					}
				}
			}
			return all["etcd_network_peer_sent_failures_total"] != "" && all["etcd_network_peer_round_trip_time_seconds"] != ""
		})
		return all
	}
	want := shapes(*reference)
	for name, got := range shapes(xebec(t)...) {
		if want[name] != "" && got != want[name] {
			t.Errorf("%s is %s, and in etcd %s", name, got, want[name])
		}
	}
}
