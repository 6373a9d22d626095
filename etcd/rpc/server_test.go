package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestMain(m *testing.M) { os.Exit(etcdtest.RunOnBoth(m)) }

func within(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func start(t *testing.T, configure func(*etcd.Config)) (*etcdtest.Member, *clientv3.Client) {
	t.Helper()
	m := etcdtest.Start(t, 1, configure)[0]
	return m, m.Client(t)
}

// watchStream speaks the protocol itself, since etcd's client hides most of it.
type watchStream struct {
	*testing.T
	pb.Watch_WatchClient
}

func openWatch(t *testing.T, c *clientv3.Client) watchStream {
	t.Helper()
	stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(within(t))
	if err != nil {
		t.Fatal(err)
	}
	return watchStream{t, stream}
}

func (s watchStream) create(r *pb.WatchCreateRequest) *pb.WatchResponse {
	s.Helper()
	s.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
	return s.next()
}

func (s watchStream) cancel(id int64) {
	s.Helper()
	s.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}})
}

func (s watchStream) send(r *pb.WatchRequest) {
	s.Helper()
	if err := s.Send(r); err != nil {
		s.Fatal(err)
	}
}

func (s watchStream) next() *pb.WatchResponse {
	s.Helper()
	r, err := s.Recv()
	if err != nil {
		s.Fatal(err)
	}
	return r
}

func TestWatchProtocol(t *testing.T) {
	_, c := start(t, nil)
	s := openWatch(t, c)

	first := s.create(&pb.WatchCreateRequest{Key: []byte("a")})
	second := s.create(&pb.WatchCreateRequest{Key: []byte("a"), WatchId: 7})
	if !first.Created || first.WatchId != 0 || !second.Created || second.WatchId != 7 {
		t.Errorf("created %v and %v", first, second)
	}
	taken := s.create(&pb.WatchCreateRequest{Key: []byte("a"), WatchId: 7})
	if !taken.Created || !taken.Canceled || taken.WatchId != -1 || !strings.Contains(taken.CancelReason, "duplicate watch ID") {
		t.Errorf("an ID twice: %v", taken)
	}
	if empty := s.create(&pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")}); !empty.Canceled {
		t.Errorf("an empty range: %v", empty)
	}

	put, err := c.Put(within(t), "a", "1")
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if r := s.next(); len(r.Events) != 1 || r.Header.Revision != put.Header.Revision {
			t.Errorf("event %v", r)
		}
	}
	s.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
	if r := s.next(); r.WatchId != -1 || len(r.Events) != 0 || r.Header.Revision != put.Header.Revision {
		t.Errorf("progress %v", r)
	}
	s.cancel(0)
	if r := s.next(); !r.Canceled || r.WatchId != 0 || r.CompactRevision != 0 {
		t.Errorf("canceled %v", r)
	}
	if _, err := c.Put(within(t), "a", "2"); err != nil {
		t.Fatal(err)
	}
	if r := s.next(); r.WatchId != 7 || len(r.Events) != 1 {
		t.Errorf("after one of two was canceled: %v", r)
	}

	if _, err := c.Compact(within(t), put.Header.Revision+1); err != nil {
		t.Fatal(err)
	}
	if r := s.create(&pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 1}); !r.Created || r.Canceled {
		t.Errorf("created in the past: %v", r)
	}
	if r := s.next(); !r.Canceled || r.CompactRevision != put.Header.Revision+1 {
		t.Errorf("a watch on the past: %v", r)
	}
}

// A revision that is larger than a message is sent in fragments if the watcher requested that.
func TestWatchFragments(t *testing.T) {
	_, c := start(t, func(cfg *etcd.Config) { cfg.MaxRequestBytes = 1 << 20 })
	s := openWatch(t, c)
	s.create(&pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true, Fragment: true})
	value := strings.Repeat("x", 300<<10)
	for range 2 { // the second time the events hold the old values as well
		var ops []clientv3.Op
		for i := range 3 {
			ops = append(ops, clientv3.OpPut(fmt.Sprint("k", i), value))
		}
		if _, err := c.Txn(within(t)).Then(ops...).Commit(); err != nil {
			t.Fatal(err)
		}
	}
	if r := s.next(); len(r.Events) != 3 || r.Fragment {
		t.Errorf("%d events at once, fragment %v, want 3", len(r.Events), r.Fragment)
	}
	parts, events := 0, 0
	for {
		r := s.next()
		parts, events = parts+1, events+len(r.Events)
		if !r.Fragment {
			break
		}
	}
	if parts < 2 || events != 3 {
		t.Errorf("%d events in %d parts", events, parts)
	}
}

// A client that does not read holds up neither writers nor other watchers, and misses nothing.
func TestSlowWatcher(t *testing.T) {
	_, c := start(t, nil)
	slow, fast := openWatch(t, c), openWatch(t, c)
	slow.create(&pb.WatchCreateRequest{Key: []byte("k")})
	fast.create(&pb.WatchCreateRequest{Key: []byte("k")})
	const n = 200
	value := strings.Repeat("x", 10<<10) // in all far more than the stream's window
	for range n {
		if _, err := c.Put(within(t), "k", value); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range []watchStream{fast, slow} {
		version := int64(0)
		for version < n {
			for _, e := range s.next().Events {
				if e.Kv.Version != version+1 {
					t.Fatalf("version %d after %d", e.Kv.Version, version)
				}
				version++
			}
		}
	}
}

func TestRangeStream(t *testing.T) {
	_, c := start(t, nil)
	const n = 100
	for i := range n {
		if _, err := c.Put(within(t), fmt.Sprintf("k%03d", i), strings.Repeat("x", 1000)); err != nil {
			t.Fatal(err)
		}
	}
	for _, limit := range []int64{0, 35} {
		stream, err := pb.NewKVClient(c.ActiveConnection()).RangeStream(within(t), &pb.RangeRequest{
			Key: []byte("k"), RangeEnd: []byte("l"), Limit: limit,
		})
		if err != nil {
			t.Fatal(err)
		}
		var keys, chunks int
		var last *pb.RangeResponse
		for {
			r, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			last = r.RangeResponse
			chunks, keys = chunks+1, keys+len(last.Kvs)
		}
		want := n
		if limit > 0 {
			want = int(limit)
		}
		if keys != want || chunks < 2 || last.Count != n || last.More != (limit > 0) || last.Header.GetRevision() == 0 {
			t.Errorf("limit %d: %d keys in %d chunks, count %d, more %v, header %v", limit, keys, chunks, last.Count, last.More, last.Header)
		}
	}
}

// Without a quorum, calls that require a leader are rejected, and such streams are closed.
func TestRequireLeader(t *testing.T) {
	members := etcdtest.Start(t, 2, func(c *etcd.Config) { c.ElectionTicks, c.HeartbeatTicks = 25, 2 })
	c := members[0].Client(t)
	ctx := clientv3.WithRequireLeader(within(t))
	waittest.UntilTrue(t, "a write that requires a leader", func() bool { // who is soon missed here may be missed by mistake
		_, err := c.Put(ctx, "a", "1")
		return err == nil
	})
	stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := members[1].Stop(); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
		t.Errorf("the stream ended with %v", err)
	}
	// The stopped member may have transferred leadership, so the other one leads briefly before it
	// notices that it has no quorum.
	for {
		_, err := pb.NewKVClient(c.ActiveConnection()).Range(ctx, &pb.RangeRequest{Key: []byte("a"), Serializable: true})
		if errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) {
			break
		}
		if err != nil {
			t.Fatalf("a read that requires a leader: %v", err)
		}
	}
	if r, err := c.Get(within(t), "a", clientv3.WithSerializable()); err != nil || len(r.Kvs) != 1 {
		t.Errorf("a serializable read: %v, %v", r, err)
	}
}

func TestLocalReadsWithoutQuorum(t *testing.T) {
	members, ctx := etcdtest.Start(t, 2, nil), within(t)
	c := members[0].Client(t)
	waittest.Until(t, "a put", func() error { _, err := c.Put(ctx, "a", "1"); return err })
	if err := members[1].Stop(); err != nil {
		t.Fatal(err)
	}
	waittest.UntilTrue(t, "no leader", func() bool { return members[0].Leadership().Leader == 0 })
	get := clientv3.OpGet("a", clientv3.WithSerializable())
	r, err := c.Txn(ctx).If(clientv3.Compare(clientv3.Value("a"), "=", "2")).Else(get).Commit()
	if err != nil || r.Succeeded || string(r.Responses[0].GetResponseRange().Kvs[0].Value) != "1" {
		t.Fatalf("serializable transaction: %v, %v", r, err)
	}
	if _, err := c.Leases(ctx); err != nil {
		t.Error(err)
	}
	if _, err := c.HashKV(ctx, members[0].Address, 0); err != nil {
		t.Error(err)
	}
	for _, ops := range [][]clientv3.Op{nil, {get, clientv3.OpGet("a")}} {
		brief, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		if _, err := c.Txn(brief).Then(ops...).Commit(); err == nil {
			t.Errorf("a linearizable transaction of %d ranges succeeded", len(ops))
		}
		cancel()
	}
}

func TestAuthIsOff(t *testing.T) {
	_, c := start(t, nil)
	if r, err := c.AuthStatus(within(t)); err != nil || r.Enabled {
		t.Errorf("status %v, %v", r, err)
	}
	if _, err := c.AuthEnable(within(t)); !errors.Is(err, rpctypes.ErrRootUserNotExist) {
		t.Errorf("enable without a user: %v", err)
	}
}

func fetch(t *testing.T, m *etcdtest.Member, path string) (int, string) {
	t.Helper()
	resp, err := http.Get("http://" + m.Address + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

func TestHealth(t *testing.T) {
	m, _ := start(t, nil)
	check := func(path string, code int, want string) {
		t.Helper()
		if got, body := fetch(t, m, path); got != code || !strings.Contains(body, want) {
			t.Errorf("%s: %d %q, want %d with %q", path, got, body, code, want)
		}
	}
	check("/version", 200, `"etcdserver":"3.`)
	check("/health", 200, `{"health":"true","reason":""}`)
	check("/livez", 200, "ok\n")
	check("/livez?verbose", 200, "[+]serializable_read ok\nok\n")
	check("/readyz", 200, "ok\n")
	check("/readyz/linearizable_read?verbose", 200, "[+]linearizable_read ok\nok\n")
	check("/readyz/nothing", 404, "")

	if err := m.RaiseAlarm(within(t), etcd.Alarm{Kind: etcd.AlarmCorrupt, Member: m.ID()}); err != nil {
		t.Fatal(err)
	}
	check("/health", 503, `{"health":"false","reason":"ALARM CORRUPT"}`)
	check("/health?exclude=CORRUPT", 200, `"true"`)
	check("/livez", 200, "ok\n")
	check("/readyz", 503, "[-]data_corruption failed: alarm activated: CORRUPT\n[+]serializable_read ok\n")
	check("/readyz?exclude=data_corruption", 200, "ok\n")
	check("/readyz?allowlist=linearizable_read&allowlist=non_learner", 200, "ok\n")
	check("/readyz/data_corruption", 503, "CORRUPT")
}

// With one of two members down, the other is live but not ready.
func TestHealthWithoutLeader(t *testing.T) {
	members := etcdtest.Start(t, 2, func(c *etcd.Config) { c.ElectionTicks, c.HeartbeatTicks = 25, 2 })
	if err := members[1].Stop(); err != nil {
		t.Fatal(err)
	}
	waittest.UntilTrue(t, "no leader", func() bool { return members[0].Leadership().Leader == 0 })
	for path, want := range map[string]int{
		"/health": 503, "/health?serializable=true": 200, "/livez": 200, "/readyz": 503, "/readyz/serializable_read": 200, "/readyz/linearizable_read": 503,
	} {
		if code, body := fetch(t, members[0], path); code != want {
			t.Errorf("%s: %d %q, want %d", path, code, body, want)
		}
	}
}
