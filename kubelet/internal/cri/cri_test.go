package cri

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimev1 "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func TestHungRuntimeTimesOut(t *testing.T) {
	hang := func(ctx context.Context, _ string, _, _ any, _ *grpc.ClientConn, _ ...grpc.CallOption) error {
		<-ctx.Done()
		return status.FromContextError(ctx.Err()).Err()
	}
	for request, want := range map[any]time.Duration{
		&runtimev1.ListContainersRequest{}:            2 * time.Minute,
		&runtimev1.StopContainerRequest{Timeout: 600}: 12 * time.Minute,
		&runtimev1.ExecSyncRequest{Timeout: 1}:        2*time.Minute + time.Second,
		&runtimev1.ExecSyncRequest{}:                  6 * time.Hour,
		&runtimev1.RunPodSandboxRequest{}:             4 * time.Minute,
		&runtimev1.PullImageRequest{}:                 6 * time.Hour,
	} {
		bubbletest.Run(t, func(t *testing.T) {
			start := time.Now()
			err := intercept(t.Context(), "/service/Call", request, nil, nil, hang)
			if took := time.Since(start); took != want || status.Code(err) != codes.Unavailable {
				t.Errorf("%T: %v (%s) after %s, want Unavailable after %s", request, err, status.Code(err), took, want)
			}
		})
	}
}

func TestErrorsArePlainAndKeepTheirCode(t *testing.T) {
	err := intercept(t.Context(), "/service/Call", nil, nil, nil, func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error {
		return status.Error(codes.DeadlineExceeded, "timeout 1s exceeded")
	})
	if err.Error() != "timeout 1s exceeded" || status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("%v (%s)", err, status.Code(err))
	}
}
