package rpc_test

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// awaitMetrics waits until each pattern matches the start of a line of /metrics.
func awaitMetrics(t *testing.T, address string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		line := regexp.MustCompile("(?m)^" + pattern)
		waittest.UntilTrue(t, pattern, func() bool {
			_, text := roundTrip(t, http.DefaultClient, "GET", "http://"+address+"/metrics", "")
			return line.MatchString(text)
		})
	}
}

func TestMetricsOfCalls(t *testing.T) {
	registry := prometheus.NewRegistry()
	m, _ := start(t, func(c *etcd.Config) { c.Registerer, c.SnapshotEntries, c.BcryptCost = registry, 2, 4 })
	address := serve(t, rpc.Config{Member: m.Member, Registerer: registry, Gatherer: registry}, nil)
	c := (&etcdtest.Member{Address: address}).Client(t)
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range []string{"a", "a", "a", "b"} {
		must(c.Put(ctx, key, ""))
	}
	must(c.Txn(ctx).Then(clientv3.OpGet("a")).Commit())
	<-c.Watch(ctx, "a", clientv3.WithCreatedNotify())
	unread, err := m.Watch(ctx, kv.WatchRequest{Span: kv.Span{Key: []byte("a")}, Start: 1})
	must(nil, err)
	defer unread.Close()
	must(c.Compact(ctx, int64(m.Revision())))
	renewals, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(ctx)
	must(nil, err)
	must(nil, renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
	must(renewals.Recv())
	awaitMetrics(t, address,
		`grpc_server_started_total.*"LeaseKeepAlive".* 1$`, `grpc_server_handled_total.*"OK".*"Watch".* 0$`,
		`grpc_server_msg_received_total.*"Put".* 4$`, `grpc_server_msg_sent_total.*"Put".* 4$`,
		`grpc_server_msg_sent_total.*"Watch".* 1$`, `grpc_server_msg_sent_total.*"LeaseKeepAlive".* 1$`,
		`etcd_server_request_duration_seconds_count{success="true",type="Put"} 4$`,
		`etcd_server_request_duration_seconds_count{success="true",type="ReadonlyTxn"} 1$`,
		`etcd_debugging_mvcc_watch_stream_total 1$`, `etcd_debugging_mvcc_slow_watcher_total 1$`,
		`etcd_debugging_mvcc_db_compaction_keys_total 2$`, `etcd_disk_backend_commit_duration_seconds_count [1-9]`,
		`etcd_debugging_snap_save_total_duration_seconds_count [1-9]`, `etcd_server_heartbeat_send_failures_total 0$`)

	secure(t, c) // moves the stream from the fast path to the service
	must(nil, renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
	awaitMetrics(t, address, `grpc_server_msg_received_total.*"LeaseKeepAlive".* 2$`)
	cancel()
	awaitMetrics(t, address, `grpc_server_handled_total.*"LeaseKeepAlive".* 1$`, `grpc_server_started_total.*"LeaseKeepAlive".* 1$`,
		`grpc_server_handled_total.*"Canceled".*"Watch".* 1$`, `etcd_debugging_mvcc_watch_stream_total 0$`)
}

func TestMetricsOfALostPeer(t *testing.T) {
	members := etcdtest.Start(t, 2, func(c *etcd.Config) { c.Registerer = prometheus.NewRegistry() })
	address := serve(t, rpc.Config{Member: members[0].Member, Gatherer: members[0].Config.Registerer.(prometheus.Gatherer)}, nil)
	lost := hexid.ID(members[1].ID()).String()
	pair := fmt.Sprintf(`{Local="%s",Remote="%s"}`, hexid.ID(members[0].ID()), lost)
	awaitMetrics(t, address, "etcd_network_active_peers"+pair+" 1")
	if err := members[1].Stop(); err != nil {
		t.Fatal(err)
	}
	awaitMetrics(t, address, "etcd_network_active_peers"+pair+" 0", "etcd_network_known_peers"+pair+" 1",
		"etcd_network_disconnected_peers_total"+pair+" [1-9]", `etcd_network_peer_sent_failures_total{To="`+lost+`"} [1-9]`)
}
