package rpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/xebec-io/xebec/internal/apis/followapi"
)

// followService is Xebec's own service for a store that follows another one.
func (s *Server) followService() *grpc.ServiceDesc {
	info := &grpc.UnaryServerInfo{FullMethod: "/" + followapi.Service + "/" + followapi.Method}
	poll := func(ctx context.Context, request any) (any, error) {
		response, err := s.cfg.Member.PollFollower(ctx, request.(*wrapperspb.BytesValue).Value)
		return wrapperspb.Bytes(response), statusOf(err)
	}
	handler := func(_ any, ctx context.Context, decode func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		request := new(wrapperspb.BytesValue)
		if err := decode(request); err != nil {
			return nil, err
		}
		return intercept(ctx, request, info, poll)
	}
	return &grpc.ServiceDesc{ServiceName: followapi.Service, Methods: []grpc.MethodDesc{{MethodName: followapi.Method, Handler: handler}}}
}
