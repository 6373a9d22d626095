package rpc

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
)

// lockService and electionService are etcd's Lock and Election services. lockqueue.go implements
// the queue behind them.
type (
	lockService     struct{ member *etcd.Member }
	electionService struct{ member *etcd.Member }
)

func (s *lockService) desc() *grpc.ServiceDesc {
	const name = "v3lockpb.Lock"
	return &grpc.ServiceDesc{
		ServiceName: name,
		Methods:     []grpc.MethodDesc{method(name, "Lock", s.Lock), method(name, "Unlock", s.Unlock)},
	}
}

// Lock blocks until the caller holds the lock. The caller holds it until it calls Unlock or its
// lease ends.
func (s *lockService) Lock(ctx context.Context, r *lockRequest) (*lockResponse, error) {
	c, err := enter(ctx, s.member, r.Name, kv.LeaseID(r.Lease), nil)
	if err != nil {
		return nil, statusOf(err)
	}
	if err := c.wait(ctx); err != nil {
		return nil, statusOf(err)
	}
	revision, err := c.holds(ctx)
	if err != nil {
		return nil, statusOf(err)
	}
	return &lockResponse{Header: header(s.member, revision), Key: c.key}, nil
}

// Unlock deletes whatever key it is given, as in etcd.
func (s *lockService) Unlock(ctx context.Context, r *unlockRequest) (*headerResponse, error) {
	if err := checkDelete(&pb.DeleteRangeRequest{Key: r.Key}); err != nil {
		return nil, err
	}
	resp, err := s.member.Txn(ctx, &kv.TxnRequest{Then: []kv.Op{{Delete: &kv.DeleteRequest{Span: kv.Span{Key: r.Key}}}}})
	if err != nil {
		return nil, statusOf(err)
	}
	return &headerResponse{Header: header(s.member, resp.Revision)}, nil
}

func (s *electionService) desc() *grpc.ServiceDesc {
	const name = "v3electionpb.Election"
	return &grpc.ServiceDesc{
		ServiceName: name,
		Methods: []grpc.MethodDesc{
			method(name, "Campaign", s.Campaign), method(name, "Proclaim", s.Proclaim),
			method(name, "Leader", s.Leader), method(name, "Resign", s.Resign),
		},
		Streams: []grpc.StreamDesc{{StreamName: "Observe", ServerStreams: true, Handler: func(_ any, stream grpc.ServerStream) error {
			r := new(leaderRequest)
			if err := stream.RecvMsg(r); err != nil {
				return err
			}
			return s.Observe(r, stream)
		}}},
	}
}

// Campaign blocks until the caller is elected.
func (s *electionService) Campaign(ctx context.Context, r *campaignRequest) (*campaignResponse, error) {
	c, err := enter(ctx, s.member, r.Name, kv.LeaseID(r.Lease), r.Value)
	if err != nil {
		return nil, statusOf(err)
	}
	if err := c.wait(ctx); err != nil {
		return nil, statusOf(err)
	}
	return &campaignResponse{
		Header: header(s.member, s.member.Revision()),
		Leader: &leaderKey{Name: r.Name, Key: c.key, Rev: int64(c.created), Lease: int64(c.lease)},
	}, nil
}

// Proclaim gives the leader's key a new value.
func (s *electionService) Proclaim(ctx context.Context, r *proclaimRequest) (*headerResponse, error) {
	return s.asLeader(r.Leader, func(c *claim) (kv.Revision, error) { return c.proclaim(ctx, r.Value) })
}

// Resign gives up leadership to the next candidate.
func (s *electionService) Resign(ctx context.Context, r *resignRequest) (*headerResponse, error) {
	return s.asLeader(r.Leader, func(c *claim) (kv.Revision, error) { return c.leave(ctx) })
}

func (s *electionService) asLeader(k *leaderKey, do func(*claim) (kv.Revision, error)) (*headerResponse, error) {
	if k == nil {
		return nil, statusOf(errNoLeaderKey)
	}
	if err := checkDelete(&pb.DeleteRangeRequest{Key: k.Key}); err != nil {
		return nil, err
	}
	revision, err := do(&claim{member: s.member, key: k.Key, lease: kv.LeaseID(k.Lease), created: kv.Revision(k.Rev)})
	if err != nil {
		return nil, statusOf(err)
	}
	return &headerResponse{Header: header(s.member, revision)}, nil
}

// Leader returns the election's current leader.
func (s *electionService) Leader(ctx context.Context, r *leaderRequest) (*leaderResponse, error) {
	leader, revision, err := holder(ctx, s.member, queueOf(r.Name))
	if err != nil {
		return nil, statusOf(err)
	}
	return &leaderResponse{Header: header(s.member, revision), KV: keyValue(leader)}, nil
}

// Observe streams the election's current leader and every change.
func (s *electionService) Observe(r *leaderRequest, stream grpc.ServerStream) error {
	ctx := stream.Context()
	err := observe(ctx, s.member, queueOf(r.Name), func(leader *kv.KeyValue, revision kv.Revision) error {
		return stream.SendMsg(&leaderResponse{Header: header(s.member, revision), KV: keyValue(leader)})
	})
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return statusOf(err)
}

// method builds the descriptor of a unary method with the message types below, as generated code
// does for other services.
func method[Req, Resp any](service, name string, serve func(context.Context, *Req) (*Resp, error)) grpc.MethodDesc {
	info := grpc.UnaryServerInfo{FullMethod: "/" + service + "/" + name}
	return grpc.MethodDesc{
		MethodName: name,
		Handler: func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			r := new(Req)
			if err := decode(r); err != nil {
				return nil, err
			}
			handler := func(ctx context.Context, r any) (any, error) { return serve(ctx, r.(*Req)) }
			if intercept == nil {
				return handler(ctx, r)
			}
			return intercept(ctx, r, &info, handler)
		},
	}
}

// tagged turns a struct with protobuf field tags into a message. Each message is filled only once,
// so Reset does nothing.
type tagged struct{}

func (tagged) Reset()         {}
func (tagged) String() string { return "" }
func (tagged) ProtoMessage()  {}

// These are the messages of etcd's packages v3lockpb and v3electionpb, whose generated code is part
// of etcd's server. Protobuf needs only the field tags to encode and decode them.
type (
	lockRequest struct {
		Name  []byte `protobuf:"bytes,1,opt,name=name,proto3"`
		Lease int64  `protobuf:"varint,2,opt,name=lease,proto3"`
		tagged
	}
	lockResponse struct {
		Header *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
		Key    []byte             `protobuf:"bytes,2,opt,name=key,proto3"`
		tagged
	}
	unlockRequest struct {
		Key []byte `protobuf:"bytes,1,opt,name=key,proto3"`
		tagged
	}
	campaignRequest struct {
		Name  []byte `protobuf:"bytes,1,opt,name=name,proto3"`
		Lease int64  `protobuf:"varint,2,opt,name=lease,proto3"`
		Value []byte `protobuf:"bytes,3,opt,name=value,proto3"`
		tagged
	}
	campaignResponse struct {
		Header *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
		Leader *leaderKey         `protobuf:"bytes,2,opt,name=leader,proto3"`
		tagged
	}
	leaderKey struct {
		Name  []byte `protobuf:"bytes,1,opt,name=name,proto3"`
		Key   []byte `protobuf:"bytes,2,opt,name=key,proto3"`
		Rev   int64  `protobuf:"varint,3,opt,name=rev,proto3"`
		Lease int64  `protobuf:"varint,4,opt,name=lease,proto3"`
		tagged
	}
	leaderRequest struct {
		Name []byte `protobuf:"bytes,1,opt,name=name,proto3"`
		tagged
	}
	leaderResponse struct {
		Header *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
		KV     *mvccpb.KeyValue   `protobuf:"bytes,2,opt,name=kv,proto3"`
		tagged
	}
	proclaimRequest struct {
		Leader *leaderKey `protobuf:"bytes,1,opt,name=leader,proto3"`
		Value  []byte     `protobuf:"bytes,2,opt,name=value,proto3"`
		tagged
	}
	resignRequest struct {
		Leader *leaderKey `protobuf:"bytes,1,opt,name=leader,proto3"`
		tagged
	}
	// headerResponse is UnlockResponse, ProclaimResponse and ResignResponse.
	headerResponse struct {
		Header *pb.ResponseHeader `protobuf:"bytes,1,opt,name=header,proto3"`
		tagged
	}
)
