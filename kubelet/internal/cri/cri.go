// Package cri connects to a container runtime's CRI socket.
//
// Every unary call on the connection that [Dial] returns has a deadline, so a hung runtime cannot
// block a pod forever. Errors read as plain text, because users see them in events, and still carry
// their gRPC status code. A call that the runtime did not answer in time has the code Unavailable.
// DeadlineExceeded is left for timeouts that the runtime reports, such as that of an exec probe.
package cri

import (
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	runtimev1 "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/kube/seconds"
)

const (
	// requestTimeout is upstream's default runtimeRequestTimeout.
	requestTimeout = 2 * time.Minute
	// longTimeout bounds the calls that upstream does not bound: image pulls and exec hooks.
	longTimeout = 6 * time.Hour

	maxMessageBytes   = 32 << 20
	maxReconnectDelay = 3 * time.Second
)

// Dial returns a connection to the runtime at a Unix socket. It connects on first use, and again
// whenever the runtime restarts.
func Dial(endpoint string) (*grpc.ClientConn, error) {
	reconnect := backoff.DefaultConfig
	reconnect.BaseDelay, reconnect.MaxDelay = 100*time.Millisecond, maxReconnectDelay
	conn, err := grpc.NewClient("unix://"+strings.TrimPrefix(endpoint, "unix://"),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 20 * time.Second}),
		grpc.WithUnaryInterceptor(intercept))
	if err != nil {
		return nil, fmt.Errorf("connect to the container runtime: %w", err)
	}
	return conn, nil
}

func intercept(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, timeout(request))
	defer cancel()
	err := invoke(ctx, method, request, response, conn, options...)
	if err == nil {
		return nil
	}
	// Compare with the clock, because the runtime's response can arrive before ctx's timer fires.
	if deadline, _ := ctx.Deadline(); !time.Now().Before(deadline) {
		return callError{status.Newf(codes.Unavailable, "the container runtime did not answer %s in time", path.Base(method))}
	}
	return callError{status.Convert(err)}
}

// timeout returns how long the runtime may take to answer a request.
func timeout(request any) time.Duration {
	switch r := request.(type) {
	case *runtimev1.StopContainerRequest:
		return requestTimeout + seconds.Duration(r.Timeout)
	case *runtimev1.ExecSyncRequest:
		if r.Timeout == 0 {
			return longTimeout
		}
		return requestTimeout + seconds.Duration(r.Timeout)
	case *runtimev1.RunPodSandboxRequest:
		return 2 * requestTimeout // It may pull the pause image.
	case *runtimev1.PullImageRequest:
		return longTimeout
	}
	return requestTimeout
}

type callError struct{ status *status.Status }

func (e callError) Error() string              { return e.status.Message() }
func (e callError) GRPCStatus() *status.Status { return e.status }
