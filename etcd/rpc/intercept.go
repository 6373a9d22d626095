package rpc

import (
	"context"
	"sync"
	"time"
	"unicode/utf8"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
)

const snapshotMethod = "/etcdserverpb.Maintenance/Snapshot"

// interceptUnary and interceptStream wrap every call that reaches a service, over gRPC or the
// gateway. Calls on the fast path bypass them; see Server.plain.
func (s *Server) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	began := time.Now()
	resp, err := s.metrics.methods[info.FullMethod].unary(ctx, req, func(ctx context.Context, req any) (any, error) { return s.unary(ctx, req, info, handler) })
	if took := time.Since(began); took > s.cfg.SlowCall && !waits[info.FullMethod] {
		s.cfg.Logger.Warn("store: slow request", "method", info.FullMethod, "took", took, "client", clientAddress(ctx), "err", err)
	}
	return resp, err
}

// waits lists the methods that block until a lock or an election is won, and so are never logged as
// slow.
var waits = map[string]bool{"/v3lockpb.Lock/Lock": true, "/v3electionpb.Election/Campaign": true}

func clientAddress(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

func (s *Server) interceptStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	s.metrics.methods[info.FullMethod].started.Inc()
	return s.serveStream(srv, ss, info, handler)
}

// interceptWireStream does not count the start of a keep-alive stream, because the fast path has.
func (s *Server) interceptWireStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if info.FullMethod == pb.Lease_LeaseKeepAlive_FullMethodName {
		return s.serveStream(srv, ss, info, handler)
	}
	return s.interceptStream(srv, ss, info, handler)
}

func (s *Server) serveStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	return s.metrics.methods[info.FullMethod].stream(srv, ss, func(srv any, ss grpc.ServerStream) error { return s.stream(srv, ss, info, handler) })
}

// unary makes the checks that apply to every call. A learner serves only status requests and
// serializable reads, a call that requires a leader fails at once if there is none, and
// administrative calls are authorized.
func (s *Server) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if s.cfg.Member.Learner() && !learnerServes(req) {
		return nil, rpctypes.ErrGRPCNotSupportedForLearner
	}
	if s.cfg.Member.LeftBehind() && !servedWithoutLog(req) {
		return nil, errDiskStalled
	}
	if _, err := s.checkMetadata(ctx); err != nil {
		return nil, err
	}
	ctx = auth.WithCredentials(ctx, s.credentials(ctx))
	if err := s.permit(ctx, info.FullMethod, req); err != nil {
		return nil, err
	}
	if waits[info.FullMethod] {
		return s.waitUnlessStalled(ctx, req, handler)
	}
	return handler(ctx, req)
}

func learnerServes(req any) bool {
	switch r := req.(type) {
	case *pb.StatusRequest:
		return true
	case *pb.RangeRequest:
		return r.Serializable
	default:
		return false
	}
}

// stream makes the same checks for streams, and gives each a context that the server can cancel
// with a cause.
func (s *Server) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if s.cfg.Member.Learner() && info.FullMethod != snapshotMethod {
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	needsLog := followsLog[info.FullMethod]
	if needsLog && s.cfg.Member.LeftBehind() {
		return errDiskStalled
	}
	needsLeader, err := s.checkMetadata(ss.Context())
	if err != nil {
		return err
	}
	ctx := auth.WithCredentials(ss.Context(), s.credentials(ss.Context()))
	if err := s.permit(ctx, info.FullMethod, nil); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	this := &stream{ServerStream: ss, ctx: ctx, cancel: cancel, needsLeader: needsLeader, needsLog: needsLog}
	if !s.streams.add(this) {
		return rpctypes.ErrGRPCStopped
	}
	defer s.streams.remove(this)
	return handler(srv, this)
}

func (s *Server) checkMetadata(ctx context.Context) (needsLeader bool, err error) {
	md, _ := metadata.FromIncomingContext(ctx)
	if v := md.Get(rpctypes.MetadataClientAPIVersionKey); len(v) > 0 && !utf8.ValidString(v[0]) {
		return false, rpctypes.ErrGRPCInvalidClientAPIVersion
	}
	v := md.Get(rpctypes.MetadataRequireLeaderKey)
	needsLeader = len(v) > 0 && v[0] == rpctypes.MetadataHasLeader
	if needsLeader && s.cfg.Member.Leadership().Leader == 0 {
		return true, rpctypes.ErrGRPCNoLeader
	}
	return needsLeader, nil
}

// leaderlessRounds is the number of election timeouts that a stream which requires a leader
// survives without one. Streams get this grace period because re-establishing one costs more than
// retrying a unary call.
const leaderlessRounds = 3

// watchLeader cancels the streams that require a leader once there has been none for
// leaderlessRounds, and those that follow the log while the member is left behind.
func (s *Server) watchLeader(ctx context.Context) error {
	tick := time.NewTicker(s.cfg.Member.ElectionTimeout())
	defer tick.Stop()
	rounds := 0
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		if s.cfg.Member.LeftBehind() {
			needsLog := func(st *stream) bool { return st.needsLog }
			s.streams.end(errDiskStalled, needsLog)
			s.waiters.end(errDiskStalled, needsLog)
		}
		if s.cfg.Member.Leadership().Leader != 0 {
			rounds = 0
			continue
		}
		if rounds++; rounds >= leaderlessRounds {
			s.streams.end(kv.ErrNoLeader, func(st *stream) bool { return st.needsLeader })
		}
	}
}

// stream is a client's stream with a context of its own.
type stream struct {
	grpc.ServerStream
	ctx         context.Context
	cancel      context.CancelCauseFunc
	needsLeader bool
	needsLog    bool // see followsLog
}

func (s *stream) Context() context.Context { return s.ctx }

// streams is the set of open streams.
type streams struct {
	mu      sync.Mutex
	open    map[*stream]struct{}
	stopped bool
}

// add returns false when the server has stopped.
func (s *streams) add(st *stream) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return false
	}
	if s.open == nil {
		s.open = map[*stream]struct{}{}
	}
	s.open[st] = struct{}{}
	return true
}

func (s *streams) remove(st *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, st)
}

// end cancels the streams for which the function which returns true.
func (s *streams) end(cause error, which func(*stream) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for st := range s.open {
		if which(st) {
			st.cancel(cause)
		}
	}
}

// stop cancels all streams and rejects new ones.
func (s *streams) stop() {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	s.end(kv.ErrStopped, func(*stream) bool { return true })
}
