package rpc

import (
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// This file validates requests. It rejects what etcd rejects before a request reaches its store,
// with the same errors.

func checkRange(r *pb.RangeRequest) error {
	if len(r.GetKey()) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	if _, known := pb.RangeRequest_SortOrder_name[int32(r.SortOrder)]; !known {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	if _, known := pb.RangeRequest_SortTarget_name[int32(r.SortTarget)]; !known {
		return rpctypes.ErrGRPCInvalidSortOption
	}
	return nil
}

func checkPut(r *pb.PutRequest) error {
	switch {
	case len(r.GetKey()) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) != 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	}
	return nil
}

func checkDelete(r *pb.DeleteRangeRequest) error {
	if len(r.GetKey()) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	return nil
}

// checkTxn validates a transaction and those nested in it. A nested transaction's limit is maxOps
// minus the longest list of the outer one, which also bounds the depth.
func checkTxn(r *pb.TxnRequest, maxOps int) error {
	if err := checkTxnOps(r, maxOps); err != nil {
		return err
	}
	// Check for duplicate keys only once the sizes are known to be bounded.
	if _, err := writesOf(r.Success); err != nil {
		return err
	}
	_, err := writesOf(r.Failure)
	return err
}

func checkTxnOps(r *pb.TxnRequest, maxOps int) error {
	longest := max(len(r.GetCompare()), len(r.GetSuccess()), len(r.GetFailure()))
	if longest > maxOps {
		return rpctypes.ErrGRPCTooManyOps
	}
	for _, c := range r.GetCompare() {
		if err := checkCompare(c); err != nil {
			return err
		}
	}
	for _, list := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range list {
			if err := checkOp(op, maxOps-longest); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkCompare is stricter than etcd in one respect: it rejects an unknown operator or target,
// which etcd treats as always true.
func checkCompare(c *pb.Compare) error {
	if len(c.GetKey()) == 0 {
		return rpctypes.ErrGRPCEmptyKey
	}
	_, target := pb.Compare_CompareTarget_name[int32(c.Target)]
	_, result := pb.Compare_CompareResult_name[int32(c.Result)]
	if !target || !result {
		return status.Errorf(codes.InvalidArgument, "etcdserver: unknown comparison %v of %v", c.Result, c.Target)
	}
	return nil
}

func checkOp(op *pb.RequestOp, maxOps int) error {
	switch r := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		return checkRange(r.RequestRange)
	case *pb.RequestOp_RequestPut:
		return checkPut(r.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return checkDelete(r.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return checkTxnOps(r.RequestTxn, maxOps)
	default:
		return rpctypes.ErrGRPCKeyNotFound // etcd's error for an empty operation
	}
}

// writes is the write set of a list of operations. A key may be put at most once, and may not be
// both put and deleted.
type writes struct {
	puts    map[string]struct{}
	deletes []interval // sorted and disjoint
}

// interval holds the keys k with from <= k < to.
type interval struct{ from, to string }

// writesOf collects the writes of a list, or returns ErrGRPCDuplicateKey. As in etcd, the list's
// own deletes are considered first, then the nested transactions in order, and then the list's
// puts. The two branches of a nested transaction are mutually exclusive and may put the same key.
func writesOf(list []*pb.RequestOp) (writes, error) {
	all := writes{puts: make(map[string]struct{}), deletes: deletesOf(list)}
	for _, op := range list {
		r, ok := op.Request.(*pb.RequestOp_RequestTxn)
		if !ok {
			continue
		}
		success, err := writesOf(r.RequestTxn.GetSuccess())
		if err != nil {
			return writes{}, err
		}
		failure, err := writesOf(r.RequestTxn.GetFailure())
		if err != nil {
			return writes{}, err
		}
		for key := range success.puts {
			if all.holds(key) {
				return writes{}, rpctypes.ErrGRPCDuplicateKey
			}
		}
		for key := range failure.puts {
			if all.holds(key) {
				return writes{}, rpctypes.ErrGRPCDuplicateKey
			}
		}
		for _, branch := range []writes{success, failure} {
			for key := range branch.puts {
				all.puts[key] = struct{}{}
			}
			all.deletes = union(all.deletes, branch.deletes)
		}
	}
	for _, op := range list {
		r, ok := op.Request.(*pb.RequestOp_RequestPut)
		if !ok {
			continue
		}
		key := string(r.RequestPut.Key)
		if all.holds(key) {
			return writes{}, rpctypes.ErrGRPCDuplicateKey
		}
		all.puts[key] = struct{}{}
	}
	return all, nil
}

func (w *writes) holds(key string) bool {
	if _, put := w.puts[key]; put {
		return true
	}
	i, found := slices.BinarySearchFunc(w.deletes, key, func(v interval, key string) int {
		return strings.Compare(v.from, key)
	})
	return found || i > 0 && key < w.deletes[i-1].to
}

// deletesOf collects the list's own deletes. Like etcd, it takes the range end "\x00" literally
// here, so a delete of "every key from k on" conflicts with nothing.
func deletesOf(list []*pb.RequestOp) []interval {
	var out []interval
	for _, op := range list {
		r, ok := op.Request.(*pb.RequestOp_RequestDeleteRange)
		if !ok {
			continue
		}
		v := interval{from: string(r.RequestDeleteRange.Key), to: string(r.RequestDeleteRange.RangeEnd)}
		if v.to == "" {
			v.to = v.from + "\x00"
		}
		if v.from < v.to {
			out = append(out, v)
		}
	}
	return merge(out)
}

func union(a, b []interval) []interval {
	if len(b) == 0 {
		return a
	}
	return merge(slices.Concat(a, b))
}

// merge sorts the intervals and joins those that overlap or touch, in place.
func merge(list []interval) []interval {
	slices.SortFunc(list, func(a, b interval) int { return strings.Compare(a.from, b.from) })
	out := list[:0]
	for _, v := range list {
		if last := len(out) - 1; last >= 0 && v.from <= out[last].to {
			out[last].to = max(out[last].to, v.to)
			continue
		}
		out = append(out, v)
	}
	return out
}
