package bench

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	firstLease   = 0x78656265 << 16 // IDs of our own choice, so that whoever renews them need not ask
	leaseSeconds = 60
)

// grant makes leases.
func grant(leases int) Load {
	return counted(leases, 64, func(ctx context.Context, w *worker, n int) error {
		request := &pb.LeaseGrantRequest{ID: int64(firstLease + n), TTL: leaseSeconds}
		_, err := pb.NewLeaseClient(w.ActiveConnection()).LeaseGrant(ctx, request)
		if errors.Is(rpctypes.Error(err), rpctypes.ErrLeaseExist) {
			return nil // of an earlier row
		}
		return err
	})
}

// attach gives each of them a key.
func attach(leases int) Load {
	return counted(leases, 256, func(ctx context.Context, w *worker, n int) error {
		_, err := w.Put(ctx, w.newKey(), w.value(256), clientv3.WithLease(clientv3.LeaseID(firstLease+n)))
		return err
	})
}

// keepAlive renews leases over one stream for each worker, as clients do.
func keepAlive(inFlight, leases int) Load {
	return func(ctx context.Context, t *Target) (Outcome, error) {
		ctx, cancel := context.WithCancel(ctx) // ends the streams
		defer cancel()
		streams := make([]pb.Lease_LeaseKeepAliveClient, inFlight)
		for i := range streams {
			var err error
			if streams[i], err = pb.NewLeaseClient(t.Clients[i%len(t.Clients)].ActiveConnection()).LeaseKeepAlive(ctx); err != nil {
				return Outcome{}, err
			}
		}
		return closed(inFlight, func(_ context.Context, w *worker) error {
			if err := streams[w.id].Send(&pb.LeaseKeepAliveRequest{ID: int64(firstLease + w.pick(leases))}); err != nil {
				return err
			}
			answer, err := streams[w.id].Recv()
			if err == nil && answer.TTL <= 0 {
				err = fmt.Errorf("lease %x is gone", answer.ID)
			}
			return err
		})(ctx, t)
	}
}

// revoke ends the leases.
func revoke(leases int) Load {
	return counted(leases, 64, func(ctx context.Context, w *worker, n int) error {
		_, err := w.Revoke(ctx, clientv3.LeaseID(firstLease+n))
		return err
	})
}
