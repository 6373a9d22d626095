package rpc

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/raftnode"
)

// errDiskStalled refuses a request before it has any effect. Its code makes etcd's client retry a
// read, and resume a watch, at its next endpoint.
var errDiskStalled = status.Error(codes.Unavailable, "etcdserver: the disk of this member is stalled; use another endpoint")

// catchUpRounds is the number of election timeouts for which clients wait for a state machine that
// lags, as it does after a restart.
const catchUpRounds = 5

// leftBehind reports whether the member cannot apply entries while a quorum of others can. Requests
// that need the log are then refused instead of left to time out.
func leftBehind(m *etcd.Member) bool {
	disk := m.Leadership().Disk
	return disk.Outpaced && (disk.Fault == raftnode.LogStalled ||
		disk.Fault == raftnode.ApplyStalled && disk.Latency >= catchUpRounds*m.ElectionTimeout())
}

// servedWithoutLog reports whether a member that is left behind serves a unary request.
func servedWithoutLog(req any) bool {
	list, ok := req.(*pb.MemberListRequest)
	return ok && !list.Linearizable || learnerServes(req)
}

// followsLog lists the streams that fall silent on a member that is left behind. Lease keep-alives
// go on, because the leader serves them.
var followsLog = map[string]bool{pb.Watch_Watch_FullMethodName: true, "/v3electionpb.Election/Observe": true}
