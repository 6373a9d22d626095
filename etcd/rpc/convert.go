package rpc

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/xebec-io/xebec/api/kv"
)

// This file converts between etcd's messages and the types of api/kv. Requests have been validated
// by validate.go. Byte slices are shared, not copied.

func rangeRequest(r *pb.RangeRequest) *kv.RangeRequest {
	return &kv.RangeRequest{
		Span:              kv.Span{Key: r.Key, End: r.RangeEnd},
		Revision:          kv.Revision(r.Revision),
		Limit:             r.Limit,
		SortOrder:         kv.SortOrder(r.SortOrder),
		SortTarget:        kv.SortTarget(r.SortTarget),
		KeysOnly:          r.KeysOnly,
		CountOnly:         r.CountOnly,
		Serializable:      r.Serializable,
		MinModRevision:    kv.Revision(r.MinModRevision),
		MaxModRevision:    kv.Revision(r.MaxModRevision),
		MinCreateRevision: kv.Revision(r.MinCreateRevision),
		MaxCreateRevision: kv.Revision(r.MaxCreateRevision),
	}
}

func putRequest(r *pb.PutRequest) *kv.PutRequest {
	return &kv.PutRequest{
		Key:         r.Key,
		Value:       r.Value,
		Lease:       kv.LeaseID(r.Lease),
		PrevKV:      r.PrevKv,
		IgnoreValue: r.IgnoreValue,
		IgnoreLease: r.IgnoreLease,
	}
}

func deleteRequest(r *pb.DeleteRangeRequest) *kv.DeleteRequest {
	return &kv.DeleteRequest{Span: kv.Span{Key: r.Key, End: r.RangeEnd}, PrevKV: r.PrevKv}
}

func txnRequest(r *pb.TxnRequest) *kv.TxnRequest {
	t := &kv.TxnRequest{Then: ops(r.Success), Else: ops(r.Failure)}
	if len(r.Compare) > 0 {
		t.If = make([]kv.Compare, len(r.Compare))
		for i, c := range r.Compare {
			t.If[i] = compare(c)
		}
	}
	return t
}

func ops(list []*pb.RequestOp) []kv.Op {
	if len(list) == 0 {
		return nil
	}
	out := make([]kv.Op, len(list))
	for i, o := range list {
		switch r := o.Request.(type) {
		case *pb.RequestOp_RequestRange:
			out[i].Range = rangeRequest(r.RequestRange)
		case *pb.RequestOp_RequestPut:
			out[i].Put = putRequest(r.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			out[i].Delete = deleteRequest(r.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			out[i].Txn = txnRequest(r.RequestTxn)
		}
	}
	return out
}

// compare takes the operand from the field that matches the target. If the client set another
// field, the operand is zero, as in etcd.
func compare(c *pb.Compare) kv.Compare {
	out := kv.Compare{
		Span:   kv.Span{Key: c.Key, End: c.RangeEnd},
		Target: kv.CompareTarget(c.Target),
		Result: kv.CompareResult(c.Result),
	}
	switch c.Target {
	case pb.Compare_VERSION:
		out.Number = c.GetVersion()
	case pb.Compare_CREATE:
		out.Number = c.GetCreateRevision()
	case pb.Compare_MOD:
		out.Number = c.GetModRevision()
	case pb.Compare_LEASE:
		out.Number = c.GetLease()
	case pb.Compare_VALUE:
		out.Value = c.GetValue()
	}
	return out
}

func rangeResponse(r *kv.RangeResponse) *pb.RangeResponse {
	return &pb.RangeResponse{Kvs: keyValues(r.KVs), More: r.More, Count: r.Count}
}

func putResponse(r *kv.PutResponse) *pb.PutResponse {
	return &pb.PutResponse{PrevKv: keyValue(r.PrevKV)}
}

func deleteResponse(r *kv.DeleteResponse) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Deleted: r.Deleted, PrevKvs: keyValues(r.PrevKVs)}
}

// txnResponse also sets the headers of the nested responses, which as in etcd contain only the
// revision.
func txnResponse(r *kv.TxnResponse) *pb.TxnResponse {
	out := &pb.TxnResponse{Succeeded: r.Succeeded, Responses: make([]*pb.ResponseOp, len(r.Responses))}
	for i := range r.Responses {
		out.Responses[i] = opResponse(&r.Responses[i], r.Revision)
	}
	return out
}

func opResponse(r *kv.OpResponse, rev kv.Revision) *pb.ResponseOp {
	header := &pb.ResponseHeader{Revision: int64(rev)}
	switch {
	case r.Range != nil:
		m := rangeResponse(r.Range)
		m.Header = header
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: m}}
	case r.Put != nil:
		m := putResponse(r.Put)
		m.Header = header
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: m}}
	case r.Delete != nil:
		m := deleteResponse(r.Delete)
		m.Header = header
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: m}}
	case r.Txn != nil:
		m := txnResponse(r.Txn)
		m.Header = header
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: m}}
	default:
		return &pb.ResponseOp{}
	}
}

// keyValues allocates all messages of a list together.
func keyValues(list []kv.KeyValue) []*mvccpb.KeyValue {
	if len(list) == 0 {
		return nil
	}
	messages := make([]mvccpb.KeyValue, len(list))
	out := make([]*mvccpb.KeyValue, len(list))
	for i := range list {
		fillKeyValue(&messages[i], &list[i])
		out[i] = &messages[i]
	}
	return out
}

func keyValue(v *kv.KeyValue) *mvccpb.KeyValue {
	if v == nil {
		return nil
	}
	m := new(mvccpb.KeyValue)
	fillKeyValue(m, v)
	return m
}

func fillKeyValue(m *mvccpb.KeyValue, v *kv.KeyValue) {
	m.Key = v.Key
	m.Value = v.Value
	m.CreateRevision = int64(v.CreateRevision)
	m.ModRevision = int64(v.ModRevision)
	m.Version = v.Version
	m.Lease = int64(v.Lease)
}

func watchRequest(r *pb.WatchCreateRequest) kv.WatchRequest {
	w := kv.WatchRequest{
		Span:   kv.Span{Key: r.Key, End: r.RangeEnd},
		Start:  kv.Revision(r.StartRevision),
		PrevKV: r.PrevKv,
	}
	if len(w.Key) == 0 {
		w.Key = []byte{0} // the smallest key
	}
	for _, f := range r.Filters {
		switch f {
		case pb.WatchCreateRequest_NOPUT:
			w.NoPut = true
		case pb.WatchCreateRequest_NODELETE:
			w.NoDelete = true
		}
	}
	return w
}

func events(list []kv.Event) []*mvccpb.Event {
	if len(list) == 0 {
		return nil
	}
	type pair struct {
		event mvccpb.Event
		kv    mvccpb.KeyValue
	}
	messages := make([]pair, len(list))
	out := make([]*mvccpb.Event, len(list))
	for i := range list {
		m := &messages[i]
		fillKeyValue(&m.kv, &list[i].KV)
		m.event.Type = mvccpb.Event_EventType(list[i].Type)
		m.event.Kv = &m.kv
		m.event.PrevKv = keyValue(list[i].PrevKV)
		out[i] = &m.event
	}
	return out
}
