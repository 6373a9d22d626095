package rpc

import (
	"context"
	"fmt"
	"math"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"

	"github.com/xebec-io/xebec/etcd/wire"
)

// grpcServer is the gRPC server on which the services are registered: wire.Server or grpc-go's.
type grpcServer interface {
	grpc.ServiceRegistrar
	// Run serves until ctx is cancelled, and then waits up to stopTime for active calls to finish.
	Run(ctx context.Context, l net.Listener) error
}

func (s *Server) newWire() grpcServer {
	keepalive := s.cfg.Keepalive
	server := wire.New(wire.Config{
		Credentials: connected{},
		Unary:       s.interceptUnary, Stream: s.interceptWireStream,
		MaxMessageBytes: s.cfg.Member.MaxRequestBytes() + overhead, MaxCalls: s.cfg.MaxStreams,
		MinPingInterval: keepalive.MinTime, IdleTime: keepalive.Interval, PingTimeout: keepalive.Timeout,
		Handled:   s.cfg.Member.Flush,
		GraceTime: stopTime, Logger: s.cfg.Logger,
	})
	s.register(server)
	s.registerFastPath(server)
	return server
}

func (s *Server) newGRPC() grpcGoServer {
	maxStreams := s.cfg.MaxStreams
	if maxStreams == 0 {
		maxStreams = math.MaxUint32
	}
	server := grpc.NewServer(
		grpc.UnaryInterceptor(s.interceptUnary),
		grpc.StreamInterceptor(s.interceptStream),
		grpc.Creds(connected{}),
		grpc.ForceServerCodecV2(codec{encoding.GetCodecV2(proto.Name)}),
		grpc.MaxRecvMsgSize(s.cfg.Member.MaxRequestBytes()+overhead),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: s.cfg.Keepalive.MinTime}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: s.cfg.Keepalive.Interval, Timeout: s.cfg.Keepalive.Timeout}),
	)
	s.register(server)
	return grpcGoServer{server}
}

// grpcGoServer adapts grpc-go's server to grpcServer.
type grpcGoServer struct{ *grpc.Server }

func (s grpcGoServer) Run(ctx context.Context, l net.Listener) error {
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	select {
	case <-ctx.Done():
	case err := <-served:
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("serve gRPC: %w", err)
		}
		served <- nil
	}
	late := time.AfterFunc(stopTime, s.Stop)
	defer late.Stop()
	s.GracefulStop()
	<-served
	return nil
}

// codec extends grpc-go's protobuf codec with messages that encode themselves (wire.Encoder).
type codec struct{ encoding.CodecV2 }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if m, ok := v.(wire.Encoder); ok {
		return mem.BufferSlice{mem.SliceBuffer(m.Encode(make([]byte, 0, m.Size())))}, nil
	}
	return c.CodecV2.Marshal(v)
}
