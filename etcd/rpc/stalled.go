package rpc

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errDiskStalled is the response of a member that is left behind. Its code makes etcd's client
// retry a read, and resume a watch, at its next endpoint.
var errDiskStalled = status.Error(codes.Unavailable, "etcdserver: the disk of this member is stalled; use another endpoint")

// servedWithoutLog reports whether a member that is left behind serves a unary request.
func servedWithoutLog(req any) bool {
	list, ok := req.(*pb.MemberListRequest)
	return ok && !list.Linearizable || learnerServes(req)
}

// followsLog lists the streams that fall silent on a member that is left behind. Lease keep-alives
// go on, because the leader serves them.
var followsLog = map[string]bool{
	pb.Watch_Watch_FullMethodName: true, pb.KV_RangeStream_FullMethodName: true, "/v3electionpb.Election/Observe": true,
}

// waitUnlessStalled serves a call that waits for a lock or an election, and ends it like a watch if
// the member is left behind. The caller would not learn of its turn, and would block the queue.
func (s *Server) waitUnlessStalled(ctx context.Context, req any, handler grpc.UnaryHandler) (any, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	waiter := &stream{cancel: cancel, needsLog: true}
	s.waiters.add(waiter)
	defer s.waiters.remove(waiter)
	resp, err := handler(ctx, req)
	if err != nil && context.Cause(ctx) == errDiskStalled {
		return nil, errDiskStalled
	}
	return resp, err
}
