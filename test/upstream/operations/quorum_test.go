//go:build differential

package operations

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/xebec-io/xebec/internal/testing/waittest"
)

var key = []byte("key")

// differences matches "state, call: etcd's outcome -> Xebec's". docs/reference/etcd.md lists them.
var differences = regexp.MustCompile(strings.Join([]string{
	`^restarted, .*: no response -> [A-Z]`,
	`: (DeadlineExceeded|Unknown|no response) -> Unavailable$`,
	`, Txn: OK -> Unavailable$`,
	`, Downgrade: Unavailable -> InvalidArgument$`,
}, "|"))

// requests returns at least one request for every gRPC method, by its path and a variant's name.
func requests(self, other uint64) map[string]proto.Message {
	linear, local := &pb.RangeRequest{Key: key}, &pb.RangeRequest{Key: key, Serializable: true}
	put, urls := &pb.PutRequest{Key: key}, []string{"unix://unused:1"}
	read := func(r *pb.RangeRequest) *pb.TxnRequest {
		return &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: r}}}}
	}
	all := map[string]proto.Message{grpc_health_v1.Health_Check_FullMethodName: &emptypb.Empty{}}
	for _, s := range []grpc.ServiceDesc{
		pb.KV_ServiceDesc, pb.Watch_ServiceDesc, pb.Lease_ServiceDesc, pb.Cluster_ServiceDesc, pb.Maintenance_ServiceDesc, pb.Auth_ServiceDesc,
	} {
		for _, m := range s.Methods {
			all["/"+s.ServiceName+"/"+m.MethodName] = &emptypb.Empty{}
		}
		for _, m := range s.Streams {
			all["/"+s.ServiceName+"/"+m.StreamName] = &emptypb.Empty{}
		}
	}
	for name, r := range map[string]proto.Message{
		"KV/Range": linear, "KV/Range serializable": local, "KV/RangeStream": linear, "KV/RangeStream serializable": local,
		"KV/Txn read": read(linear), "KV/Txn serializable": read(local), "KV/Put": put,
		"KV/Txn write":                    &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}},
		"KV/DeleteRange":                  &pb.DeleteRangeRequest{Key: key},
		"Watch/Watch":                     &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}},
		"Lease/LeaseKeepAlive":            &pb.LeaseKeepAliveRequest{ID: 1},
		"Lease/LeaseTimeToLive":           &pb.LeaseTimeToLiveRequest{ID: 1},
		"Cluster/MemberList linearizable": &pb.MemberListRequest{Linearizable: true},
		"Cluster/MemberAdd":               &pb.MemberAddRequest{PeerURLs: urls},
		"Cluster/MemberUpdate":            &pb.MemberUpdateRequest{ID: other, PeerURLs: urls},
		"Cluster/MemberRemove":            &pb.MemberRemoveRequest{ID: other},
		"Cluster/MemberPromote":           &pb.MemberPromoteRequest{ID: other},
		"Maintenance/MoveLeader":          &pb.MoveLeaderRequest{TargetID: self},
		"Maintenance/HashKV past":         &pb.HashKVRequest{Revision: 2},
		"Maintenance/Downgrade":           &pb.DowngradeRequest{Version: "3.6"},
		"Maintenance/Alarm disarm":        &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE},
		"Auth/RoleGrantPermission":        &pb.AuthRoleGrantPermissionRequest{Name: "a", Perm: &authpb.Permission{Key: key}},
	} {
		all["/etcdserverpb."+name] = r
	}
	// The first field of each is a name, or a message with a name and a key. This is valid as both.
	name := wrapperspb.String("\x0a\x01a\x12\x01a")
	for _, method := range []string{"Lock", "Unlock"} {
		all["/v3lockpb.Lock/"+method] = name
	}
	for _, method := range []string{"Campaign", "Proclaim", "Leader", "Observe", "Resign"} {
		all["/v3electionpb.Election/"+method] = name
	}
	return all
}

// call returns the code of the first response to a request.
func (m *member) call(ctx context.Context, method string, request proto.Message) string {
	ctx, cancel := context.WithCancel(ctx) // a deadline would reach the server
	defer cancel()
	defer time.AfterFunc(callTimeout, cancel).Stop()
	bidi := method == pb.Watch_Watch_FullMethodName || method == pb.Lease_LeaseKeepAlive_FullMethodName
	stream, err := m.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: bidi}, method, grpc.WaitForReady(true))
	if err == nil {
		_ = stream.SendMsg(request) // RecvMsg has the status
		err = stream.RecvMsg(&emptypb.Empty{})
	}
	if ctx.Err() != nil {
		return "no response"
	}
	return status.Code(err).String()
}

// withoutQuorum returns the outcome of each call to the last of three members.
func withoutQuorum(t *testing.T, command []string, withAuth bool) map[string]string {
	members, ctx := startCluster(t, command, "--bcrypt-cost=4"), t.Context()
	m, must := members[0], func(_ any, err error) { check(t, err) }
	own, err := pb.NewLeaseClient(m).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 3600})
	check(t, err)
	other, err := pb.NewMaintenanceClient(members[1]).Status(ctx, &pb.StatusRequest{})
	check(t, err)
	if auth := pb.NewAuthClient(m); withAuth {
		must(auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "root"}))
		must(auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}))
		must(auth.AuthEnable(ctx, &pb.AuthEnableRequest{}))
		login, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "root", Password: "root"})
		check(t, err)
		ctx = metadata.AppendToOutgoingContext(ctx, "token", login.Token)
	}
	outcomes, mu := map[string]string{}, sync.Mutex{}
	survey := func(state string) {
		waittest.UntilTrue(t, "no leader", func() bool {
			_, text := get(m.metrics + "/metrics")
			return strings.Contains(text, "\netcd_server_has_leader 0")
		})
		var calls sync.WaitGroup
		note := func(name, outcome string) {
			mu.Lock()
			defer mu.Unlock()
			outcomes[state+", "+name] = outcome
		}
		for name, request := range requests(own.Header.MemberId, other.Header.MemberId) {
			method, _, _ := strings.Cut(name, " ")
			calls.Go(func() { note(path.Base(name), m.call(ctx, method, request)) })
			calls.Go(func() {
				note(path.Base(name)+" requiring a leader", m.call(clientv3.WithRequireLeader(ctx), method, request))
			})
		}
		for port, url := range map[string]string{"client": m.clients, "metrics": m.metrics, "peer": m.peers} {
			for _, probe := range strings.Fields(`/health /health?serializable=true /livez /readyz /readyz?exclude=linearizable_read
				/livez/serializable_read /readyz/serializable_read /readyz/linearizable_read /readyz/data_corruption /readyz/non_learner
				/metrics /version /members`) {
				calls.Go(func() {
					code, _ := get(url + probe)
					note(port+" port "+probe, cmp.Or(http.StatusText(code), "no response"))
				})
			}
		}
		calls.Wait()
	}
	members[1].kill()
	members[2].kill()
	survey("running")
	m.kill()
	m.process = run(t, m.Args...)
	survey("restarted")
	m.kill()
	return outcomes
}

func TestWithoutQuorum(t *testing.T) {
	for name, withAuth := range map[string]bool{"anonymous": false, "token": true} {
		t.Run(name, func(t *testing.T) {
			want, got := withoutQuorum(t, []string{*reference}, withAuth), withoutQuorum(t, xebec(t), withAuth)
			for _, call := range slices.Sorted(maps.Keys(want)) {
				line := fmt.Sprintf("%s: %s -> %s", call, want[call], got[call])
				if want[call] != got[call] && !differences.MatchString(line) {
					t.Error(line)
				}
				if before := got[strings.Replace(call, "restarted", "running", 1)]; !withAuth && got[call] != before {
					t.Errorf("%s, but %s before the restart", line, before)
				}
			}
			t.Logf("compared %d outcomes", len(want))
		})
	}
}
