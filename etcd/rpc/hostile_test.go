package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
)

// everything summarizes in one line all the state that clients can change.
func everything(t *testing.T, m *etcdtest.Member, c *clientv3.Client) string {
	t.Helper()
	hash, err := m.HashKV(within(t), 0)
	if err != nil {
		t.Fatal(err)
	}
	leases, err := m.Leases(within(t))
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(leases)
	users, err := c.UserList(within(t))
	if err != nil {
		t.Fatal(err)
	}
	roles, err := c.RoleList(within(t))
	if err != nil {
		t.Fatal(err)
	}
	role, err := c.RoleGet(within(t), "r")
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(hash, leases, users.Users, roles.Roles, role.Perm, m.Members().Members, m.Alarms())
}

// Requests that no client should send get etcd's error and change nothing.
func TestHostileRequests(t *testing.T) {
	m, c := start(t, func(cfg *etcd.Config) { cfg.MaxRequestBytes = 64 << 10 })
	lease, err := c.Grant(within(t), 600)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 5 { // revisions 2 to 6
		if _, err := c.Put(within(t), "k", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Compact(within(t), 4); err != nil {
		t.Fatal(err)
	}
	if _, err := c.UserAdd(within(t), "u", "x"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.RoleAdd(within(t), "r"); err != nil {
		t.Fatal(err)
	}

	conn := c.ActiveConnection()
	keys, leases, cluster := pb.NewKVClient(conn), pb.NewLeaseClient(conn), pb.NewClusterClient(conn)
	maintenance, users := pb.NewMaintenanceClient(conn), pb.NewAuthClient(conn)
	k, missing := []byte("k"), []byte("missing")
	large := make([]byte, 65<<10)

	get := func(r *pb.RangeRequest) func(context.Context) error {
		return func(ctx context.Context) error { _, err := keys.Range(ctx, r); return err }
	}
	put := func(r *pb.PutRequest) func(context.Context) error {
		return func(ctx context.Context) error { _, err := keys.Put(ctx, r); return err }
	}
	txn := func(ops ...*pb.RequestOp) func(context.Context) error {
		return func(ctx context.Context) error { _, err := keys.Txn(ctx, &pb.TxnRequest{Success: ops}); return err }
	}
	compact := func(revision int64) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := keys.Compact(ctx, &pb.CompactionRequest{Revision: revision})
			return err
		}
	}
	add := func(urls ...string) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := cluster.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: urls})
			return err
		}
	}
	hash := func(revision int64) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := maintenance.HashKV(ctx, &pb.HashKVRequest{Revision: revision})
			return err
		}
	}
	downgrade := func(action pb.DowngradeRequest_DowngradeAction, version string) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := maintenance.Downgrade(ctx, &pb.DowngradeRequest{Action: action, Version: version})
			return err
		}
	}
	permit := func(role string, p *authpb.Permission) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := users.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: p})
			return err
		}
	}
	raw := func(method string, w wire) func(context.Context) error {
		return func(ctx context.Context) error { _, err := call(ctx, c, method, w); return err }
	}
	opPut := func(r *pb.PutRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
	}
	opGet := func(r *pb.RangeRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
	}
	opDelete := func(from, to string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(from), RangeEnd: []byte(to)}}}
	}
	opTxn := func(ops ...*pb.RequestOp) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: ops}}}
	}
	good := opPut(&pb.PutRequest{Key: []byte("good")})
	many := func(n int, op func(i int) *pb.RequestOp) (ops []*pb.RequestOp) {
		for i := range n {
			ops = append(ops, op(i))
		}
		return ops
	}
	numbered := func(i int) *pb.RequestOp { return opPut(&pb.PutRequest{Key: fmt.Append(nil, i)}) }
	deep := func(n int) *pb.RequestOp {
		op := good
		for range n {
			op = opTxn(op)
		}
		return op
	}

	for _, tc := range []struct {
		name string
		call func(context.Context) error
		want error
	}{
		{"range without a key", get(&pb.RangeRequest{}), rpctypes.ErrGRPCEmptyKey},
		{"range with an end only", get(&pb.RangeRequest{RangeEnd: k}), rpctypes.ErrGRPCEmptyKey},
		{"range in an unknown order", get(&pb.RangeRequest{Key: k, SortOrder: 77}), rpctypes.ErrGRPCInvalidSortOption},
		{"range in a negative order", get(&pb.RangeRequest{Key: k, SortOrder: -1}), rpctypes.ErrGRPCInvalidSortOption},
		{"range by an unknown field", get(&pb.RangeRequest{Key: k, SortTarget: 77}), rpctypes.ErrGRPCInvalidSortOption},
		{"range of the future", get(&pb.RangeRequest{Key: k, Revision: 1 << 62}), rpctypes.ErrGRPCFutureRev},
		{"range of what is compacted", get(&pb.RangeRequest{Key: k, Revision: 2}), rpctypes.ErrGRPCCompacted},
		{"put without a key", put(&pb.PutRequest{Value: k}), rpctypes.ErrGRPCEmptyKey},
		{"put with a value to ignore", put(&pb.PutRequest{Key: k, Value: k, IgnoreValue: true}), rpctypes.ErrGRPCValueProvided},
		{"put with a lease to ignore", put(&pb.PutRequest{Key: k, Lease: 1, IgnoreLease: true}), rpctypes.ErrGRPCLeaseProvided},
		{"put that keeps no value", put(&pb.PutRequest{Key: missing, IgnoreValue: true}), rpctypes.ErrGRPCKeyNotFound},
		{"put that keeps no lease", put(&pb.PutRequest{Key: missing, IgnoreLease: true}), rpctypes.ErrGRPCKeyNotFound},
		{"put with a lease that is not there", put(&pb.PutRequest{Key: k, Lease: 12345}), rpctypes.ErrGRPCLeaseNotFound},
		{"put with a negative lease", put(&pb.PutRequest{Key: k, Lease: -1}), rpctypes.ErrGRPCLeaseNotFound},
		{"put of a large value", put(&pb.PutRequest{Key: k, Value: large}), rpctypes.ErrGRPCRequestTooLarge},
		{"put of a large key", put(&pb.PutRequest{Key: large}), rpctypes.ErrGRPCRequestTooLarge},
		{"put of more than a message", put(&pb.PutRequest{Key: k, Value: make([]byte, 1<<20)}), status.Error(codes.ResourceExhausted, "")},
		{"delete without a key", func(ctx context.Context) error { _, err := keys.DeleteRange(ctx, &pb.DeleteRangeRequest{}); return err }, rpctypes.ErrGRPCEmptyKey},

		{"transaction with an empty operation", txn(good, &pb.RequestOp{}), rpctypes.ErrGRPCKeyNotFound},
		{"transaction with too many operations", txn(many(129, numbered)...), rpctypes.ErrGRPCTooManyOps},
		{"transaction with too many nested operations", txn(good, opTxn(many(128, numbered)...)), rpctypes.ErrGRPCTooManyOps},
		{"transaction nested too deep", txn(deep(200)), rpctypes.ErrGRPCTooManyOps},
		{"transaction that puts a key twice", txn(good, good), rpctypes.ErrGRPCDuplicateKey},
		{"transaction that puts what it deletes", txn(opDelete("a", "z"), good), rpctypes.ErrGRPCDuplicateKey},
		{"transaction that puts what a nested one does", txn(good, opTxn(good)), rpctypes.ErrGRPCDuplicateKey},
		{"transaction that deletes what a nested one puts", txn(opDelete("a", "z"), opTxn(good)), rpctypes.ErrGRPCDuplicateKey},
		{"transaction with a put without a key", txn(good, opPut(&pb.PutRequest{})), rpctypes.ErrGRPCEmptyKey},
		{"transaction with a range without a key", txn(good, opGet(&pb.RangeRequest{})), rpctypes.ErrGRPCEmptyKey},
		{"transaction with a delete without a key", txn(good, opDelete("", "z")), rpctypes.ErrGRPCEmptyKey},
		{"transaction whose second put fails", txn(good, opPut(&pb.PutRequest{Key: missing, IgnoreValue: true})), rpctypes.ErrGRPCKeyNotFound},
		{"transaction whose second put has no lease", txn(good, opPut(&pb.PutRequest{Key: k, Lease: 12345})), rpctypes.ErrGRPCLeaseNotFound},
		{"transaction that reads the future", txn(good, opGet(&pb.RangeRequest{Key: k, Revision: 1 << 62})), rpctypes.ErrGRPCFutureRev},
		{"transaction that reads what is compacted", txn(good, opGet(&pb.RangeRequest{Key: k, Revision: 1})), rpctypes.ErrGRPCCompacted},
		{"transaction that compares no key", func(ctx context.Context) error {
			_, err := keys.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{{}}, Success: []*pb.RequestOp{good}, Failure: []*pb.RequestOp{good}})
			return err
		}, rpctypes.ErrGRPCEmptyKey},
		{"transaction with an unknown comparison", func(ctx context.Context) error {
			_, err := keys.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{{Key: k, Result: 99}}, Success: []*pb.RequestOp{good}})
			return err
		}, status.Error(codes.InvalidArgument, "")},

		{"compact the future", compact(1 << 62), rpctypes.ErrGRPCFutureRev},
		{"compact again", compact(4), rpctypes.ErrGRPCCompacted},
		{"compact a negative revision", compact(-5), rpctypes.ErrGRPCCompacted},

		{"lease for ever", func(ctx context.Context) error {
			_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 1 << 62})
			return err
		}, rpctypes.ErrGRPCLeaseTTLTooLarge},
		{"lease with an ID that is taken", func(ctx context.Context) error {
			_, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(lease.ID), TTL: 60})
			return err
		}, rpctypes.ErrGRPCLeaseExist},
		{"revoke no lease", func(ctx context.Context) error {
			_, err := leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{})
			return err
		}, rpctypes.ErrGRPCLeaseNotFound},
		{"revoke a lease that is not there", func(ctx context.Context) error {
			_, err := leases.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: -9})
			return err
		}, rpctypes.ErrGRPCLeaseNotFound},

		{"member nowhere", add(), rpctypes.ErrGRPCMemberBadURLs},
		{"member at no URL", add("not a URL"), rpctypes.ErrGRPCMemberBadURLs},
		{"member by FTP", add("ftp://127.0.0.1:21"), rpctypes.ErrGRPCMemberBadURLs},
		{"member without a port", add("http://127.0.0.1"), rpctypes.ErrGRPCMemberBadURLs},
		{"member where another is", add(m.Members().Members[0].PeerURLs...), rpctypes.ErrGRPCPeerURLExist},
		{"remove a stranger", func(ctx context.Context) error {
			_, err := cluster.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: 9})
			return err
		}, rpctypes.ErrGRPCMemberNotFound},
		{"promote a stranger", func(ctx context.Context) error {
			_, err := cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: 9})
			return err
		}, rpctypes.ErrGRPCMemberNotFound},
		{"promote a voter", func(ctx context.Context) error {
			_, err := cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: m.ID()})
			return err
		}, rpctypes.ErrGRPCMemberNotLearner},
		{"move a stranger", func(ctx context.Context) error {
			_, err := cluster.MemberUpdate(ctx, &pb.MemberUpdateRequest{ID: 9, PeerURLs: []string{"http://127.0.0.1:1"}})
			return err
		}, rpctypes.ErrGRPCMemberNotFound},

		{"stranger as leader", func(ctx context.Context) error {
			_, err := maintenance.MoveLeader(ctx, &pb.MoveLeaderRequest{TargetID: 9})
			return err
		}, rpctypes.ErrGRPCBadLeaderTransferee},
		{"hash of the future", hash(1 << 62), rpctypes.ErrGRPCFutureRev},
		{"hash of what is compacted", hash(2), rpctypes.ErrGRPCCompacted},
		{"unknown action on alarms", func(ctx context.Context) error {
			_, err := maintenance.Alarm(ctx, &pb.AlarmRequest{Action: 9, Alarm: 1})
			return err
		}, status.Error(codes.InvalidArgument, "")},
		{"downgrade to nonsense", downgrade(pb.DowngradeRequest_ENABLE, "new"), rpctypes.ErrGRPCWrongDowngradeVersionFormat},
		{"downgrade to the past", downgrade(pb.DowngradeRequest_ENABLE, "2.0.0"), rpctypes.ErrGRPCInvalidDowngradeTargetVersion},
		{"unknown downgrade", downgrade(9, "3.6"), status.Error(codes.Unknown, "etcdserver: unknown method")},

		{"auth without root", func(ctx context.Context) error { _, err := users.AuthEnable(ctx, &pb.AuthEnableRequest{}); return err }, rpctypes.ErrGRPCRootUserNotExist},
		{"login without auth", func(ctx context.Context) error {
			_, err := users.Authenticate(ctx, &pb.AuthenticateRequest{Name: "u", Password: "x"})
			return err
		}, rpctypes.ErrGRPCAuthNotEnabled},
		{"user without a name", func(ctx context.Context) error {
			_, err := users.UserAdd(ctx, &pb.AuthUserAddRequest{Password: "x"})
			return err
		}, rpctypes.ErrGRPCUserEmpty},
		{"user that is there", func(ctx context.Context) error {
			_, err := users.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "u", Password: "x"})
			return err
		}, rpctypes.ErrGRPCUserAlreadyExist},
		{"user that is not there", func(ctx context.Context) error {
			_, err := users.UserGet(ctx, &pb.AuthUserGetRequest{Name: "v"})
			return err
		}, rpctypes.ErrGRPCUserNotFound},
		{"delete a user that is not there", func(ctx context.Context) error {
			_, err := users.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: "v"})
			return err
		}, rpctypes.ErrGRPCUserNotFound},
		{"password of nobody", func(ctx context.Context) error {
			_, err := users.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: "v", Password: "x"})
			return err
		}, rpctypes.ErrGRPCUserNotFound},
		{"role for nobody", func(ctx context.Context) error {
			_, err := users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "v", Role: "r"})
			return err
		}, rpctypes.ErrGRPCUserNotFound},
		{"no role for somebody", func(ctx context.Context) error {
			_, err := users.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "u", Role: "s"})
			return err
		}, rpctypes.ErrGRPCRoleNotFound},
		{"take a role that was not given", func(ctx context.Context) error {
			_, err := users.UserRevokeRole(ctx, &pb.AuthUserRevokeRoleRequest{Name: "u", Role: "r"})
			return err
		}, rpctypes.ErrGRPCRoleNotGranted},
		{"role without a name", func(ctx context.Context) error { _, err := users.RoleAdd(ctx, &pb.AuthRoleAddRequest{}); return err }, rpctypes.ErrGRPCRoleEmpty},
		{"role that is there", func(ctx context.Context) error {
			_, err := users.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"})
			return err
		}, rpctypes.ErrGRPCRoleAlreadyExist},
		{"role that is not there", func(ctx context.Context) error {
			_, err := users.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: "s"})
			return err
		}, rpctypes.ErrGRPCRoleNotFound},
		{"delete a role that is not there", func(ctx context.Context) error {
			_, err := users.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: "s"})
			return err
		}, rpctypes.ErrGRPCRoleNotFound},
		{"no permission", permit("r", nil), rpctypes.ErrGRPCPermissionNotGiven},
		{"permission for no role", permit("s", &authpb.Permission{Key: k}), rpctypes.ErrGRPCRoleNotFound},
		{"permission for an empty range", permit("r", &authpb.Permission{Key: []byte("b"), RangeEnd: []byte("a")}), rpctypes.ErrGRPCInvalidAuthMgmt},
		{"take a permission that was not given", func(ctx context.Context) error {
			_, err := users.RoleRevokePermission(ctx, &pb.AuthRoleRevokePermissionRequest{Role: "r", Key: k})
			return err
		}, rpctypes.ErrGRPCPermissionNotGranted},

		{"lock with a lease that is not there", raw(lock, wire{1: "n", 2: int64(12345)}), rpctypes.ErrGRPCLeaseNotFound},
		{"unlock nothing", raw(unlock, wire{}), rpctypes.ErrGRPCEmptyKey},
		{"resign from no key", raw(resign, wire{1: wire{1: "n"}}), rpctypes.ErrGRPCEmptyKey},
		{"lead without a lease", raw(campaign, wire{1: "n", 2: int64(-1)}), rpctypes.ErrGRPCLeaseNotFound},
		{"a text where a message belongs", raw("/etcdserverpb.KV/Txn", wire{2: "\xff\xff\xff\xff"}), status.Error(codes.Internal, "")},
		{"a call that is not there", raw("/etcdserverpb.KV/Drop", wire{}), status.Error(codes.Unimplemented, "")},
		{"a service that is not there", raw("/etcdserverpb.Root/Shell", wire{}), status.Error(codes.Unimplemented, "")},
	} {
		before := everything(t, m, c)
		got, want := status.Convert(tc.call(within(t))), status.Convert(tc.want)
		if got.Code() != want.Code() || !strings.Contains(got.Message(), want.Message()) {
			t.Errorf("%s: %v %q, want %v %q", tc.name, got.Code(), got.Message(), want.Code(), want.Message())
		}
		if after := everything(t, m, c); after != before {
			t.Errorf("%s changed something:\n%s\n%s", tc.name, before, after)
		}
	}
}

// Malformed streams are closed or get an error response, and do not affect other streams.
func TestHostileStreams(t *testing.T) {
	_, c := start(t, nil)
	healthy := openWatch(t, c)
	healthy.create(&pb.WatchCreateRequest{Key: []byte("k")})

	s := openWatch(t, c)
	s.send(&pb.WatchRequest{}) // neither create nor cancel
	s.cancel(99)
	for _, r := range []*pb.WatchCreateRequest{
		{Key: []byte("k"), StartRevision: -1}, {Key: []byte("b"), RangeEnd: []byte("a")}, {Key: []byte("b"), RangeEnd: []byte("b")},
	} {
		if got := s.create(r); !got.Canceled || got.WatchId != -1 {
			t.Errorf("%v: %v", r, got)
		}
	}
	if got := s.create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 1 << 62}); !got.Created || got.Canceled {
		t.Errorf("a watch for the far future: %v", got)
	}
	alive, err := pb.NewLeaseClient(c.ActiveConnection()).LeaseKeepAlive(within(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []int64{0, -1, 1 << 62} {
		if err := alive.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
			t.Fatal(err)
		}
		if r, err := alive.Recv(); err != nil || r.TTL != 0 {
			t.Errorf("renewed lease %d: %v, %v", id, r, err)
		}
	}
	stream, err := c.ActiveConnection().NewStream(within(t), &grpc.StreamDesc{ServerStreams: true, ClientStreams: true},
		"/etcdserverpb.Watch/Watch", grpc.ForceCodec(wireCodec{}))
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.SendMsg(wire{1: "\xff\xff"}); err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	if err := stream.RecvMsg(&wire{}); status.Code(err) != codes.Internal {
		t.Errorf("a broken message: %v", err)
	}

	if _, err := c.Put(within(t), "k", "1"); err != nil {
		t.Fatal(err)
	}
	if r := healthy.next(); len(r.Events) != 1 {
		t.Errorf("another stream got %v", r)
	}
}
