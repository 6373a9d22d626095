package rpc_test

import (
	"errors"
	"io"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
)

// Each renewal gets exactly one response from any member, including the last ones that the client
// sent.
func TestKeepAlive(t *testing.T) {
	const leases, unknown = 50, 77
	members := etcdtest.Start(t, 3, func(c *etcd.Config) { c.ElectionTicks = 150 }) // a busy machine gets more time for each request, and hardly any elections in between
	var services []pb.LeaseClient
	for _, m := range members {
		services = append(services, pb.NewLeaseClient(m.Client(t).ActiveConnection()))
	}
	for i, m := range members {
		for n := range leases {
			id := int64(m.ID()>>1) + int64(n)
			// Another member granted the lease, so the member that gets the request, and the
			// leader, may not know it yet.
			if _, err := services[n%len(services)].LeaseGrant(within(t), &pb.LeaseGrantRequest{ID: id, TTL: 1000}); err != nil {
				t.Fatal(err)
			}
		}
		stream, err := services[i].LeaseKeepAlive(within(t))
		if err != nil {
			t.Fatal(err)
		}
		want := map[int64]int64{unknown: 0}
		for n := range leases {
			want[int64(m.ID()>>1)+int64(n)] = 1000
		}
		for id := range want {
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: id}); err != nil {
				t.Fatal(err)
			}
		}
		if err := stream.CloseSend(); err != nil {
			t.Fatal(err)
		}
		for {
			r, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			if ttl, asked := want[r.ID]; !asked || r.TTL != ttl {
				t.Errorf("lease %x has a TTL of %d, want %d (asked: %v)", r.ID, r.TTL, ttl, asked)
			}
			delete(want, r.ID)
		}
		if len(want) > 0 {
			t.Errorf("%d renewals were not answered", len(want))
		}
	}
}
