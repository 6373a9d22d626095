package rpc

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func put(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}}
}

func del(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)},
	}}
}

func txn(success, failure []*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: success, Failure: failure}}}
}

// The cases and their outcomes are etcd's: see TestCheckIntervals and TestV3TxnDuplicateKeys there.
func TestDuplicateKeys(t *testing.T) {
	type ops = []*pb.RequestOp
	for _, tc := range []struct {
		name string
		ops  ops
		want error
	}{
		{"different keys", ops{put("a"), put("b")}, nil},
		{"a key twice", ops{put("a"), put("a")}, rpctypes.ErrGRPCDuplicateKey},
		{"a key put and deleted", ops{put("a"), del("a", "")}, rpctypes.ErrGRPCDuplicateKey},
		{"a key put within a deleted range", ops{put("abc"), del("a", "b")}, rpctypes.ErrGRPCDuplicateKey},
		{"a key put behind a deleted range", ops{put("b"), del("a", "b")}, nil},
		{"overlapping deletions", ops{del("a", "c"), del("b", "d"), put("d")}, nil},
		{"a key between two deleted ranges", ops{del("a", "b"), del("c", "d"), put("b")}, nil},
		{"a deletion without an upper end", ops{del("a", "\x00"), put("b")}, nil},
		{"a key also put by a nested transaction", ops{txn(ops{put("a")}, nil), put("a")}, rpctypes.ErrGRPCDuplicateKey},
		{"a key put by both branches", ops{txn(ops{put("a")}, ops{put("a")})}, nil},
		{"a key put by two nested transactions", ops{txn(ops{put("a")}, nil), txn(nil, ops{put("a")})}, rpctypes.ErrGRPCDuplicateKey},
		{"a nested put within a deleted range", ops{txn(ops{put("ab")}, nil), del("a", "b")}, rpctypes.ErrGRPCDuplicateKey},
		{"a put within a range that a nested transaction deletes", ops{txn(nil, ops{del("a", "b")}), put("ab")}, rpctypes.ErrGRPCDuplicateKey},
	} {
		for _, r := range []*pb.TxnRequest{{Success: tc.ops}, {Failure: tc.ops}} {
			if got := checkTxn(r, 128); got != tc.want {
				t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
			}
		}
	}
}

func TestRefusedRequests(t *testing.T) {
	many := make([]*pb.RequestOp, 5)
	for i := range many {
		many[i] = put(string(rune('a' + i)))
	}
	key := []byte("k")
	for _, tc := range []struct {
		name      string
		got, want error
	}{
		{"range without a key", checkRange(&pb.RangeRequest{}), rpctypes.ErrGRPCEmptyKey},
		{"unknown order", checkRange(&pb.RangeRequest{Key: key, SortOrder: 9}), rpctypes.ErrGRPCInvalidSortOption},
		{"unknown sort target", checkRange(&pb.RangeRequest{Key: key, SortTarget: 9}), rpctypes.ErrGRPCInvalidSortOption},
		{"put without a key", checkPut(&pb.PutRequest{}), rpctypes.ErrGRPCEmptyKey},
		{"a value to ignore", checkPut(&pb.PutRequest{Key: key, Value: key, IgnoreValue: true}), rpctypes.ErrGRPCValueProvided},
		{"a lease to ignore", checkPut(&pb.PutRequest{Key: key, Lease: 1, IgnoreLease: true}), rpctypes.ErrGRPCLeaseProvided},
		{"delete without a key", checkDelete(&pb.DeleteRangeRequest{}), rpctypes.ErrGRPCEmptyKey},
		{"as many operations as allowed", checkTxn(&pb.TxnRequest{Success: many}, 5), nil},
		{"too many operations", checkTxn(&pb.TxnRequest{Success: many}, 4), rpctypes.ErrGRPCTooManyOps},
		{"too many with the nested ones", checkTxn(&pb.TxnRequest{Success: []*pb.RequestOp{txn(many, nil)}}, 5), rpctypes.ErrGRPCTooManyOps},
		{"comparison without a key", checkTxn(&pb.TxnRequest{Compare: []*pb.Compare{{}}}, 5), rpctypes.ErrGRPCEmptyKey},
		{"an empty operation", checkTxn(&pb.TxnRequest{Success: []*pb.RequestOp{{}}}, 5), rpctypes.ErrGRPCKeyNotFound},
	} {
		if tc.got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, tc.got, tc.want)
		}
	}
	if err := checkTxn(&pb.TxnRequest{Compare: []*pb.Compare{{Key: key, Result: 9}}}, 5); err == nil {
		t.Error("an unknown relation was accepted")
	}
}
