package rpc

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/membership"
)

// clusterService responds without a revision in the header, as etcd does.
type clusterService struct {
	pb.UnimplementedClusterServer
	member *etcd.Member
}

func (s *clusterService) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	urls, err := membership.ParseURLs(r.PeerURLs)
	if err != nil {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	added, all, err := s.member.AddMember(ctx, urls, r.IsLearner)
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.MemberAddResponse{Header: header(s.member, 0), Member: member(&added), Members: members(all)}, nil
}

func (s *clusterService) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	all, err := s.member.RemoveMember(ctx, r.ID)
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.MemberRemoveResponse{Header: header(s.member, 0), Members: members(all)}, nil
}

func (s *clusterService) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	urls, err := membership.ParseURLs(r.PeerURLs)
	if err != nil {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	all, err := s.member.UpdateMember(ctx, r.ID, urls)
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.MemberUpdateResponse{Header: header(s.member, 0), Members: members(all)}, nil
}

func (s *clusterService) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if r.Linearizable {
		if err := s.member.Sync(ctx); err != nil {
			return nil, statusOf(err)
		}
	}
	return &pb.MemberListResponse{Header: header(s.member, 0), Members: members(s.member.Members().Members)}, nil
}

func (s *clusterService) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	all, err := s.member.PromoteMember(ctx, r.ID)
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.MemberPromoteResponse{Header: header(s.member, 0), Members: members(all)}, nil
}

func members(list []membership.Member) []*pb.Member {
	out := make([]*pb.Member, len(list))
	for i := range list {
		out[i] = member(&list[i])
	}
	return out
}

func member(m *membership.Member) *pb.Member {
	return &pb.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, IsLearner: m.Learner}
}
