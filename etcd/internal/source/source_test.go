package source

import (
	"context"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

// hangingServer sends some parts of a snapshot, slowly, and responds to nothing else.
type hangingServer struct {
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedWatchServer
}

const slowParts, partTime = 3, stallTimeout - time.Second

func (hangingServer) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	for range slowParts {
		time.Sleep(partTime)
		if err := stream.Send(&pb.SnapshotResponse{Blob: []byte("part")}); err != nil {
			return err
		}
	}
	<-stream.Context().Done()
	return nil
}

func (hangingServer) Alarm(ctx context.Context, _ *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (hangingServer) Watch(stream pb.Watch_WatchServer) error {
	<-stream.Context().Done()
	return nil
}

func hangingSource(t *testing.T) *Remote {
	listener, server := bufconn.Listen(1<<16), grpc.NewServer()
	pb.RegisterMaintenanceServer(server, hangingServer{})
	pb.RegisterWatchServer(server, hangingServer{})
	go server.Serve(listener)
	t.Cleanup(server.Stop)

	r := &Remote{Dir: t.TempDir(), member: &member{}}
	var err error
	r.client, err = clientv3.New(clientv3.Config{Endpoints: []string{"source"}, Logger: zap.NewNop(), MaxUnaryRetries: 2, DialOptions: []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(r.intercept),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r
}

func TestSlowDownloadContinuesAndStalledOneEnds(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r, began := hangingSource(t), time.Now()
		err := r.Snapshot(t.Context(), nil)
		if want := slowParts*partTime + stallTimeout; err == nil || !strings.Contains(err.Error(), "stalled") || time.Since(began) != want {
			t.Errorf("after %v: %v; want a stall after %v", time.Since(began), err, want)
		}
		if left, _ := os.ReadDir(r.Dir); len(left) > 0 {
			t.Errorf("files are left: %v", left)
		}
	})
}

func TestCallsToHangingSourceEnd(t *testing.T) {
	for name, call := range map[string]func(context.Context, *Remote) error{
		"unary":            func(ctx context.Context, r *Remote) error { return r.SetFence(ctx, 1, false) },
		"compact revision": func(ctx context.Context, r *Remote) error { _, err := r.CompactRevision(ctx); return err },
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				r, began := hangingSource(t), time.Now()
				if err := call(t.Context(), r); err == nil || time.Since(began) > 2*callTimeout+time.Second { // two attempts
					t.Errorf("after %v: %v", time.Since(began), err)
				}
			})
		})
	}
}
