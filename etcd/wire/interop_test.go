package wire

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/interop"
	testpb "google.golang.org/grpc/interop/grpc_testing"
)

// These are gRPC's interoperability tests. A failure prints its reason and exits the process.
func TestInteroperability(t *testing.T) {
	for _, server := range []struct {
		name string
		run  func(*testing.T) (address string)
	}{
		{"wire", func(t *testing.T) string {
			s := New(Config{})
			testpb.RegisterTestServiceServer(s, interop.NewTestServer())
			return listen(t, s)
		}},
		{"grpc-go", func(t *testing.T) string {
			s := grpc.NewServer()
			testpb.RegisterTestServiceServer(s, interop.NewTestServer())
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			go s.Serve(l)
			t.Cleanup(s.Stop)
			return l.Addr().String()
		}},
	} {
		t.Run(server.name, func(t *testing.T) {
			conn := dial(t, server.run(t))
			client := testpb.NewTestServiceClient(conn)
			for _, test := range []struct {
				name string
				run  func(context.Context, testpb.TestServiceClient, ...grpc.CallOption)
			}{
				{"empty unary", interop.DoEmptyUnaryCall},
				{"large unary", interop.DoLargeUnaryCall},
				{"client streaming", interop.DoClientStreaming},
				{"server streaming", interop.DoServerStreaming},
				{"ping pong", interop.DoPingPong},
				{"empty stream", interop.DoEmptyStream},
				{"timeout on a sleeping server", interop.DoTimeoutOnSleepingServer},
				{"cancel after begin", interop.DoCancelAfterBegin},
				{"cancel after first response", interop.DoCancelAfterFirstResponse},
				{"custom metadata", interop.DoCustomMetadata},
				{"status code and message", interop.DoStatusCodeAndMessage},
				{"special status message", interop.DoSpecialStatusMessage},
				{"unimplemented method", func(ctx context.Context, _ testpb.TestServiceClient, _ ...grpc.CallOption) {
					interop.DoUnimplementedMethod(ctx, conn)
				}},
				{"unimplemented service", func(ctx context.Context, _ testpb.TestServiceClient, _ ...grpc.CallOption) {
					interop.DoUnimplementedService(ctx, testpb.NewUnimplementedServiceClient(conn))
				}},
			} {
				t.Run(test.name, func(t *testing.T) { test.run(limit(t), client) })
			}
		})
	}
}
