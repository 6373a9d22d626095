package rpc_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
)

// endpoint is an RPC with its gRPC and gateway names.
type endpoint struct {
	method, path string
	stream       bool
}

var fuzzed = slices.Concat(harmless, drastic)

// drastic calls may legitimately stop a member, make it connect to any address, or block forever.
// They are sent to a member with authentication, which must decode and reject them.
var drastic = []endpoint{
	{"/etcdserverpb.Cluster/MemberAdd", "/v3/cluster/member/add", false},
	{"/etcdserverpb.Cluster/MemberRemove", "/v3/cluster/member/remove", false},
	{"/etcdserverpb.Cluster/MemberUpdate", "/v3/cluster/member/update", false},
	{"/etcdserverpb.Cluster/MemberPromote", "/v3/cluster/member/promote", false},
	{"/etcdserverpb.Maintenance/Alarm", "/v3/maintenance/alarm", false},
	{"/etcdserverpb.Maintenance/Snapshot", "/v3/maintenance/snapshot", true},
	{"/etcdserverpb.Auth/AuthEnable", "/v3/auth/enable", false},
	{"/etcdserverpb.Auth/AuthDisable", "/v3/auth/disable", false},
	{"/v3lockpb.Lock/Lock", "/v3/lock/lock", false},
	{"/v3electionpb.Election/Campaign", "/v3/election/campaign", false},
	{"/v3electionpb.Election/Observe", "/v3/election/observe", true},
}

// harmless calls leave the member running, whatever the request.
var harmless = []endpoint{
	{"/etcdserverpb.KV/Range", "/v3/kv/range", false},
	{"/etcdserverpb.KV/Put", "/v3/kv/put", false},
	{"/etcdserverpb.KV/DeleteRange", "/v3/kv/deleterange", false},
	{"/etcdserverpb.KV/Txn", "/v3/kv/txn", false},
	{"/etcdserverpb.KV/Compact", "/v3/kv/compaction", false},
	{"/etcdserverpb.KV/RangeStream", "/v3/kv/rangestream", true},
	{watchMethod, watchPath, true},
	{"/etcdserverpb.Lease/LeaseGrant", "/v3/lease/grant", false},
	{"/etcdserverpb.Lease/LeaseRevoke", "/v3/lease/revoke", false},
	{"/etcdserverpb.Lease/LeaseKeepAlive", "/v3/lease/keepalive", true},
	{"/etcdserverpb.Lease/LeaseTimeToLive", "/v3/lease/timetolive", false},
	{"/etcdserverpb.Lease/LeaseLeases", "/v3/lease/leases", false},
	{"/etcdserverpb.Cluster/MemberList", "/v3/cluster/member/list", false},
	{"/etcdserverpb.Maintenance/Status", "/v3/maintenance/status", false},
	{"/etcdserverpb.Maintenance/Hash", "/v3/maintenance/hash", false},
	{"/etcdserverpb.Maintenance/HashKV", "/v3/maintenance/hashkv", false},
	{"/etcdserverpb.Maintenance/MoveLeader", "/v3/maintenance/transfer-leadership", false},
	{"/etcdserverpb.Maintenance/Downgrade", "/v3/maintenance/downgrade", false},
	{"/etcdserverpb.Auth/Authenticate", "/v3/auth/authenticate", false},
	{"/etcdserverpb.Auth/UserAdd", "/v3/auth/user/add", false},
	{"/etcdserverpb.Auth/UserGet", "/v3/auth/user/get", false},
	{"/etcdserverpb.Auth/UserDelete", "/v3/auth/user/delete", false},
	{"/etcdserverpb.Auth/UserChangePassword", "/v3/auth/user/changepw", false},
	{"/etcdserverpb.Auth/UserGrantRole", "/v3/auth/user/grant", false},
	{"/etcdserverpb.Auth/UserRevokeRole", "/v3/auth/user/revoke", false},
	{"/etcdserverpb.Auth/RoleAdd", "/v3/auth/role/add", false},
	{"/etcdserverpb.Auth/RoleGet", "/v3/auth/role/get", false},
	{"/etcdserverpb.Auth/RoleDelete", "/v3/auth/role/delete", false},
	{"/etcdserverpb.Auth/RoleGrantPermission", "/v3/auth/role/grant", false},
	{"/etcdserverpb.Auth/RoleRevokePermission", "/v3/auth/role/revoke", false},
	{"/v3lockpb.Lock/Unlock", "/v3/lock/unlock", false},
	{"/v3electionpb.Election/Proclaim", "/v3/election/proclaim", false},
	{"/v3electionpb.Election/Leader", "/v3/election/leader", false},
	{"/v3electionpb.Election/Resign", "/v3/election/resign", false},
	{"/etcdserverpb.Maintenance/Defragment", "/v3/maintenance/defragment", false},
	{"/etcdserverpb.Auth/AuthStatus", "/v3/auth/status", false},
	{"/etcdserverpb.Auth/UserList", "/v3/auth/user/list", false},
	{"/etcdserverpb.Auth/RoleList", "/v3/auth/role/list", false},
}

// A watch stream stays open after the client half-closes it. The fuzzers therefore create one more
// watcher, and disconnect when they get its response.
const (
	watchMethod = "/etcdserverpb.Watch/Watch"
	watchPath   = "/v3/watch"
	lastWatch   = 1 << 40
)

// fuzzLimit is how long a member may take for one request: far longer than it does, so that only
// one that hangs is reported.
const fuzzLimit = 2 * time.Minute

// fuzzMember starts a member that discards old data quickly, so that an hour of requests fits into
// memory.
func fuzzMember(f *testing.F) *etcdtest.Member {
	before := log.Writer()
	log.SetOutput(fatalPanics{before})
	f.Cleanup(func() { log.SetOutput(before) })
	return etcdtest.Start(f, 1, func(c *etcd.Config) {
		c.MaxRequestBytes = 16 << 10
		c.CompactBehind = 1000
		c.BcryptCost = 4
		c.ElectionTicks = 1500 // the member itself gives up a request after twice that time, and a little: more than a minute
	})[0]
}

// fatalPanics is a log that treats a logged panic as fatal. net/http recovers from panics and only
// logs them.
type fatalPanics struct{ io.Writer }

func (w fatalPanics) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("http: panic")) {
		panic(string(line))
	}
	return w.Writer.Write(line)
}

// victim is a member that is fuzzed, with a connection to it.
type victim struct {
	*etcdtest.Member
	conn *grpc.ClientConn
}

// victims starts the members, and returns a function that selects the member for an endpoint.
func victims(f *testing.F) func(endpoint) victim {
	open, guarded := fuzzMember(f), fuzzMember(f)
	plain, c := open.Client(f), guarded.Client(f)
	_, user := c.UserAdd(f.Context(), "root", rand.Text())
	_, role := c.UserGrantRole(f.Context(), "root", "root")
	_, enable := c.AuthEnable(f.Context())
	if err := errors.Join(user, role, enable); err != nil {
		f.Fatal(err)
	}
	return func(call endpoint) victim {
		if slices.Contains(drastic, call) {
			return victim{guarded, c.ActiveConnection()}
		}
		return victim{open, plain.ActiveConnection()}
	}
}

// bytesCodec sends a message as it is.
type bytesCodec struct{}

func (bytesCodec) Name() string                        { return "proto" }
func (bytesCodec) Marshal(v any) ([]byte, error)       { return *v.(*[]byte), nil }
func (bytesCodec) Unmarshal(b []byte, v any) (_ error) { *v.(*[]byte) = slices.Clone(b); return }

// FuzzCalls sends arbitrary bytes as the request of each RPC. Each gets a response or a descriptive
// error, and the member keeps running.
func FuzzCalls(f *testing.F) {
	victimOf := victims(f)
	lease := wire{1: int64(60), 2: int64(7)}.append(nil)
	for i := range fuzzed {
		f.Add(uint8(i), []byte(nil))
		f.Add(uint8(i), wire{1: "k", 2: "v"}.append(nil))
		f.Add(uint8(i), lease)
		f.Add(uint8(i), wire{1: wire{1: "k", 2: "l", 3: int64(2)}}.append(nil))
		f.Add(uint8(i), wire{1: wire{1: int64(1), 2: int64(1), 3: "k", 4: int64(1)}, 2: wire{2: wire{1: "k", 2: "v"}}, 3: wire{1: wire{1: "k"}}}.append(nil))
	}
	f.Fuzz(func(t *testing.T, which uint8, request []byte) {
		call := fuzzed[int(which)%len(fuzzed)]
		m := victimOf(call)
		ctx, cancel := context.WithTimeout(t.Context(), fuzzLimit)
		defer cancel()
		var answer []byte
		err := func() error {
			if !call.stream {
				return m.conn.Invoke(ctx, call.method, &request, &answer, grpc.ForceCodec(bytesCodec{}))
			}
			stream, err := m.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, call.method, grpc.ForceCodec(bytesCodec{}))
			if err != nil {
				return err
			}
			if err := stream.SendMsg(&request); err != nil {
				return err
			}
			if call.method == watchMethod {
				last := wire{1: wire{1: "last", 7: int64(lastWatch)}}.append(nil)
				if err := stream.SendMsg(&last); err != nil {
					return err
				}
			}
			if err := stream.CloseSend(); err != nil {
				return err
			}
			for {
				if err := stream.RecvMsg(&answer); err == io.EOF {
					return nil
				} else if err != nil {
					return err
				}
				var r pb.WatchResponse
				if call.method == watchMethod && proto.Unmarshal(answer, &r) == nil && r.WatchId == lastWatch {
					return nil
				}
			}
		}()
		switch status.Code(err) {
		case codes.DeadlineExceeded, codes.Unavailable, codes.Canceled:
			t.Errorf("%s %x: %v", call.method, request, err)
		}
		alive(t, m.Member)
	})
}

// FuzzGateway does the same with JSON.
func FuzzGateway(f *testing.F) {
	victimOf := victims(f)
	for i := range fuzzed {
		f.Add(uint8(i), []byte(`{}`))
		f.Add(uint8(i), []byte(`{"key":"Zm9v","value":"YmFy","lease":"7"}`))
		f.Add(uint8(i), []byte(`{"ID":"7","TTL":"60","name":"u","password":"p","role":"r","user":"u"}`))
		f.Add(uint8(i), []byte(`{"create_request":{"key":"Zm9v","start_revision":"1"}}`))
		f.Add(uint8(i), []byte(`{"compare":[{"target":"CREATE","key":"Zm9v"}],"success":[{"request_put":{"key":"Zm9v"}}],"failure":[{"request_range":{"key":"Zm9v"}}]}`))
	}
	f.Fuzz(func(t *testing.T, which uint8, body []byte) {
		call := fuzzed[int(which)%len(fuzzed)]
		m := victimOf(call)
		ctx, cancel := context.WithTimeout(t.Context(), fuzzLimit)
		defer cancel()
		all := body
		if call.path == watchPath {
			all = fmt.Appendf(slices.Clone(body), `{"create_request":{"key":"Zm9v","watch_id":"%d"}}`, lastWatch)
		}
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+m.Address+call.path, bytes.NewReader(all))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatalf("%s %q: %v", call.path, body, err)
		}
		defer answer.Body.Close()
		if answer.StatusCode > http.StatusInternalServerError { // that one is for errors to which etcd gives no code
			t.Errorf("%s %q: %s", call.path, body, answer.Status)
		}
		lines := bufio.NewReader(answer.Body)
		for {
			line, err := lines.ReadString('\n')
			if err == io.EOF || call.path == watchPath && strings.Contains(line, strconv.Itoa(lastWatch)) {
				break
			} else if err != nil {
				t.Fatalf("%s %q: %v", call.path, body, err)
			}
		}
		alive(t, m.Member)
	})
}

// FuzzHTTP sends arbitrary bytes to the client port, seeded with monitoring requests. The member
// closes the connection after the client does, and keeps running.
func FuzzHTTP(f *testing.F) {
	m := fuzzMember(f)
	for _, request := range []string{
		"GET /health?serializable=true&exclude=NOSPACE", "GET /livez?verbose", "GET /readyz?exclude=non_learner", "GET /readyz?allowlist=data_corruption",
		"GET /readyz/linearizable_read", "GET /version", "GET /metrics", "GET /debug/vars", "OPTIONS /v3/kv/range", "POST /v3/kv/range",
	} {
		f.Add([]byte(request + " HTTP/1.1\r\nHost: here\r\nOrigin: there\r\nGrpc-Metadata-Hasleader: true\r\nAuthorization: a.1\r\n\r\n"))
	}
	f.Fuzz(func(t *testing.T, request []byte) {
		conn, err := net.Dial("tcp", m.Address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(fuzzLimit))
		conn.Write(request) // the member may have had enough before the end
		conn.(*net.TCPConn).CloseWrite()
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%q: %v", request, err)
		}
		alive(t, m)
	})
}

// alive checks the member with a write, because a read would not exercise the apply loop.
func alive(t *testing.T, m *etcdtest.Member) {
	t.Helper()
	if _, err := m.Txn(t.Context(), &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte("alive")}}}}); err != nil {
		t.Fatalf("the member does not go on: %v", err)
	}
	if members := m.Members().Members; len(members) != 1 {
		t.Fatalf("the members are %v", members)
	}
}
