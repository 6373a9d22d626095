package rpc

import (
	"context"
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
)

type leaseService struct {
	pb.UnimplementedLeaseServer
	member *etcd.Member
}

func (s *leaseService) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	id, ttl, err := s.member.GrantLease(ctx, kv.LeaseID(r.ID), r.TTL)
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.LeaseGrantResponse{Header: header(s.member, s.member.Revision()), ID: int64(id), TTL: ttl}, nil
}

func (s *leaseService) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	if err := s.member.RevokeLease(ctx, kv.LeaseID(r.ID)); err != nil {
		return nil, statusOf(err)
	}
	return &pb.LeaseRevokeResponse{Header: header(s.member, s.member.Revision())}, nil
}

// LeaseTimeToLive returns a TTL of -1, not an error, for a lease that does not exist.
func (s *leaseService) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	out := &pb.LeaseTimeToLiveResponse{ID: r.ID, TTL: -1}
	lease, err := s.member.Lease(ctx, kv.LeaseID(r.ID), r.Keys)
	switch {
	case errors.Is(err, kv.ErrLeaseNotFound):
	case err != nil:
		return nil, statusOf(err)
	default:
		out.TTL, out.GrantedTTL, out.Keys = lease.Remaining, lease.TTL, lease.Keys
	}
	out.Header = header(s.member, s.member.Revision())
	return out, nil
}

func (s *leaseService) LeaseLeases(ctx context.Context, _ *pb.LeaseLeasesRequest) (*pb.LeaseLeasesResponse, error) {
	ids, err := s.member.Leases(ctx)
	if err != nil {
		return nil, statusOf(err)
	}
	out := &pb.LeaseLeasesResponse{Header: header(s.member, s.member.Revision())}
	for _, id := range ids {
		out.Leases = append(out.Leases, &pb.LeaseStatus{ID: int64(id)})
	}
	return out, nil
}

// LeaseKeepAlive returns a TTL of 0 for a lease that does not exist.
func (s *leaseService) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	requests := receive(stream.Context(), stream.Recv)
	for {
		var r *pb.LeaseKeepAliveRequest
		select {
		case got := <-requests:
			if errors.Is(got.err, io.EOF) {
				return nil
			}
			if got.err != nil {
				return got.err
			}
			r = got.message
		case <-stream.Context().Done():
			return statusOf(context.Cause(stream.Context()))
		}
		// Read the revision first, so that the client can infer that the lease was alive at that
		// revision.
		out := &pb.LeaseKeepAliveResponse{Header: header(s.member, s.member.Revision()), ID: r.ID}
		ttl, err := s.member.RenewLease(stream.Context(), kv.LeaseID(r.ID))
		if err != nil && !errors.Is(err, kv.ErrLeaseNotFound) {
			return statusOf(err)
		}
		out.TTL = ttl
		if err := stream.Send(out); err != nil {
			return err
		}
	}
}
