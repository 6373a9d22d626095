package rpc

import (
	"bytes"
	"context"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
)

type kvService struct {
	pb.UnimplementedKVServer
	member *etcd.Member
	maxOps int
}

func (s *kvService) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if err := checkRange(r); err != nil {
		return nil, err
	}
	resp, err := s.member.Range(ctx, rangeRequest(r))
	if err != nil {
		return nil, statusOf(err)
	}
	out := rangeResponse(resp)
	out.Header = header(s.member, resp.Revision)
	return out, nil
}

const (
	firstChunk  = 10      // keys
	chunkTarget = 1 << 20 // bytes; the number of keys adapts to it
)

// RangeStream returns a range in chunks, all read at the same revision, so that neither side holds
// a large response in memory.
func (s *kvService) RangeStream(r *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	if err := checkRange(r); err != nil {
		return err
	}
	if r.SortOrder != pb.RangeRequest_NONE && (r.SortOrder != pb.RangeRequest_ASCEND || r.SortTarget != pb.RangeRequest_KEY) {
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	}
	if r.MinModRevision|r.MaxModRevision|r.MinCreateRevision|r.MaxCreateRevision != 0 {
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	left := r.Limit
	if left <= 0 {
		left = math.MaxInt64
	}
	req := rangeRequest(r)
	chunk := int64(firstChunk)
	var revision kv.Revision // of the whole response
	var count int64
	for {
		req.Limit = min(chunk, left)
		resp, err := s.member.Range(stream.Context(), req)
		if err != nil {
			return statusOf(err)
		}
		if revision == 0 {
			revision, count = resp.Revision, resp.Count
			if req.Revision == 0 {
				req.Revision = revision
			}
			req.Serializable = true // this member has the revision now
		}
		left -= int64(len(resp.KVs))
		last := !resp.More || left == 0
		out := rangeResponse(resp)
		out.More, out.Count = false, 0
		if last {
			out.Header, out.More, out.Count = header(s.member, revision), resp.More, count
		}
		if err := stream.Send(&pb.RangeStreamResponse{RangeResponse: out}); err != nil {
			return err
		}
		if last {
			return nil
		}
		req.Key = append(bytes.Clone(resp.KVs[len(resp.KVs)-1].Key), 0)
		switch size := proto.Size(out); {
		case size < chunkTarget/2:
			chunk *= 2
		case size > chunkTarget*2:
			chunk = max(chunk/2, 1)
		}
	}
}

func (s *kvService) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	resp, err := s.member.Txn(ctx, &kv.TxnRequest{Then: []kv.Op{{Put: putRequest(r)}}})
	if err != nil {
		return nil, statusOf(err)
	}
	out := putResponse(resp.Responses[0].Put)
	out.Header = header(s.member, resp.Revision)
	return out, nil
}

func (s *kvService) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if err := checkDelete(r); err != nil {
		return nil, err
	}
	resp, err := s.member.Txn(ctx, &kv.TxnRequest{Then: []kv.Op{{Delete: deleteRequest(r)}}})
	if err != nil {
		return nil, statusOf(err)
	}
	out := deleteResponse(resp.Responses[0].Delete)
	out.Header = header(s.member, resp.Revision)
	return out, nil
}

func (s *kvService) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := checkTxn(r, s.maxOps); err != nil {
		return nil, err
	}
	run := s.member.Txn
	if onlyRanges(r) {
		run = s.member.ReadTxn
	}
	resp, err := run(ctx, txnRequest(r))
	if err != nil {
		return nil, statusOf(err)
	}
	out := txnResponse(resp)
	out.Header = header(s.member, resp.Revision)
	return out, nil
}

func onlyRanges(r *pb.TxnRequest) bool {
	other := func(o *pb.RequestOp) bool { return o.GetRequestRange() == nil }
	return !slices.ContainsFunc(r.Success, other) && !slices.ContainsFunc(r.Failure, other)
}

// Compact makes the old revisions unreadable immediately. With Physical, it responds only after
// this member has reclaimed their space.
func (s *kvService) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	if err := s.member.Compact(ctx, kv.Revision(r.Revision)); err != nil {
		return nil, statusOf(err)
	}
	if r.Physical {
		if err := s.member.Reclaim(ctx); err != nil {
			return nil, statusOf(err)
		}
	}
	return &pb.CompactionResponse{Header: header(s.member, s.member.Revision())}, nil
}
