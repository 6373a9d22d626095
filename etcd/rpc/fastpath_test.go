package rpc

import (
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/message"
	"github.com/xebec-io/xebec/store/lease"
)

// reading is a request that can be decoded in two ways. The results must be equal.
type reading struct {
	message proto.Message
	prompt  func([]byte) (any, bool)
	usual   func(proto.Message) any
}

var readings = []reading{
	{
		&pb.RangeRequest{},
		func(b []byte) (any, bool) { r, ok := message.ReadRange(b); return &r, ok },
		func(m proto.Message) any { return rangeRequest(m.(*pb.RangeRequest)) },
	}, {
		&pb.PutRequest{},
		func(b []byte) (any, bool) { r, ok := message.ReadPut(b); return &r, ok },
		func(m proto.Message) any { return putRequest(m.(*pb.PutRequest)) },
	}, {
		&pb.DeleteRangeRequest{},
		func(b []byte) (any, bool) { r, ok := message.ReadDelete(b); return &r, ok },
		func(m proto.Message) any { return deleteRequest(m.(*pb.DeleteRangeRequest)) },
	}, {
		&pb.TxnRequest{},
		func(b []byte) (any, bool) { r, ok := message.ReadTxn(b, 100); return &r, ok },
		func(m proto.Message) any { return txnRequest(m.(*pb.TxnRequest)) },
	}, {
		&pb.LeaseKeepAliveRequest{},
		func(b []byte) (any, bool) { return message.ReadLeaseID(b) },
		func(m proto.Message) any { return kv.LeaseID(m.(*pb.LeaseKeepAliveRequest).ID) },
	}, {
		&pb.LeaseRevokeRequest{},
		func(b []byte) (any, bool) { return message.ReadLeaseID(b) },
		func(m proto.Message) any { return kv.LeaseID(m.(*pb.LeaseRevokeRequest).ID) },
	}, {
		&pb.LeaseGrantRequest{},
		func(b []byte) (any, bool) {
			id, ttl, ok := message.ReadGrant(b)
			return lease.Lease{ID: id, TTL: ttl}, ok
		},
		func(m proto.Message) any {
			r := m.(*pb.LeaseGrantRequest)
			return lease.Lease{ID: kv.LeaseID(r.ID), TTL: r.TTL}
		},
	},
}

// fill sets the fields of a message at random. List elements and oneofs are never nil, and
// transactions are not nested.
func fill(r *rand.Rand, m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		inner := f.Message()
		switch {
		case f.ContainingOneof() != nil:
			if m.WhichOneof(f.ContainingOneof()) != nil && r.IntN(2) == 0 || f.Name() == "request_txn" {
				continue
			}
		case r.IntN(3) == 0:
			continue
		}
		switch {
		case f.IsList():
			for range r.IntN(4) {
				fill(r, m.Mutable(f).List().AppendMutable().Message())
			}
		case inner != nil:
			fill(r, m.Mutable(f).Message())
		default:
			m.Set(f, randomValue(r, f))
		}
	}
}

func randomValue(r *rand.Rand, f protoreflect.FieldDescriptor) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(r.IntN(2) == 0)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(r.IntN(f.Enum().Values().Len())))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(int64(r.Uint64()) >> r.IntN(64))
	default:
		b := make([]byte, r.IntN(2)*r.IntN(200))
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		return protoreflect.ValueOfBytes(b)
	}
}

func TestReadRequests(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, way := range readings {
		for range 200 {
			m := way.message.ProtoReflect().New().Interface()
			fill(r, m.ProtoReflect())
			b, err := proto.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			got, ok := way.prompt(b)
			if !ok {
				t.Fatalf("not read: %T %v", m, m)
			}
			if diff := cmp.Diff(way.usual(m), got, cmpopts.EquateEmpty()); diff != "" {
				t.Fatalf("%T %v: %s", m, m, diff)
			}
		}
	}
}

// The fast path decodes requests the same as the protobuf library.
func FuzzRequests(f *testing.F) {
	r := rand.New(rand.NewPCG(3, 4))
	for _, way := range readings {
		m := way.message.ProtoReflect().New().Interface()
		fill(r, m.ProtoReflect())
		b, _ := proto.Marshal(m)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, way := range readings {
			got, ok := way.prompt(b)
			if !ok {
				continue
			}
			m := way.message.ProtoReflect().New().Interface()
			if err := proto.Unmarshal(b, m); err != nil {
				t.Fatalf("%T: %v", m, err)
			}
			if diff := cmp.Diff(way.usual(m), got, cmpopts.EquateEmpty()); diff != "" {
				t.Fatalf("%T %v: %s", m, m, diff)
			}
		}
	})
}

func randomKeyValue(r *rand.Rand) kv.KeyValue {
	number := func() int64 { return int64(r.Uint64()) >> r.IntN(64) }
	return kv.KeyValue{
		Key: make([]byte, r.IntN(10)), Value: make([]byte, r.IntN(300)), CreateRevision: kv.Revision(number()), ModRevision: kv.Revision(number()),
		Version: number(), Lease: kv.LeaseID(number()),
	}
}

func randomKeyValues(r *rand.Rand) []kv.KeyValue {
	list := make([]kv.KeyValue, r.IntN(4))
	for i := range list {
		list[i] = randomKeyValue(r)
	}
	return list
}

func randomPrevious(r *rand.Rand) *kv.KeyValue {
	if r.IntN(2) == 0 {
		return nil
	}
	return new(randomKeyValue(r))
}

func randomTxnResponse(r *rand.Rand, depth int) *kv.TxnResponse {
	out := &kv.TxnResponse{Revision: kv.Revision(r.IntN(1000)), Succeeded: r.IntN(2) == 0, Responses: make([]kv.OpResponse, r.IntN(4))}
	for i := range out.Responses {
		op := &out.Responses[i]
		switch r.IntN(4 + depth) {
		case 0:
		case 1:
			op.Range = &kv.RangeResponse{KVs: randomKeyValues(r), More: r.IntN(2) == 0, Count: int64(r.IntN(3))}
		case 2:
			op.Put = &kv.PutResponse{PrevKV: randomPrevious(r)}
		case 3:
			op.Delete = &kv.DeleteResponse{Deleted: int64(r.IntN(3)), PrevKVs: randomKeyValues(r)}
		default:
			op.Txn = randomTxnResponse(r, depth-1)
		}
	}
	return out
}

// The fast path's responses are the same as those of the regular services.
func TestWriteAnswers(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for range 200 {
		h := message.Header{Cluster: r.Uint64() >> r.IntN(64), Member: r.Uint64(), Revision: kv.Revision(r.IntN(1000)), Term: uint64(r.IntN(3))}
		header := &pb.ResponseHeader{ClusterId: h.Cluster, MemberId: h.Member, Revision: int64(h.Revision), RaftTerm: h.Term}
		compare := func(want proto.Message, got []byte, size int) {
			t.Helper()
			m := want.ProtoReflect().New().Interface()
			if err := proto.Unmarshal(got, m); err != nil {
				t.Fatalf("%T: %v", m, err)
			}
			if !proto.Equal(want, m) { // to look for the difference takes long
				t.Fatalf("%T: %s", m, cmp.Diff(want, m, protocmp.Transform()))
			}
			if size != len(got) {
				t.Fatalf("%T has %d bytes, not %d", m, len(got), size)
			}
		}

		found := &kv.RangeResponse{KVs: randomKeyValues(r), More: r.IntN(2) == 0, Count: int64(r.IntN(100))}
		wantRange := rangeResponse(found)
		wantRange.Header = header
		compare(wantRange, message.AppendRange(nil, h, found), message.SizeRange(h, found))

		put := &kv.PutResponse{PrevKV: randomPrevious(r)}
		wantPut := putResponse(put)
		wantPut.Header = header
		compare(wantPut, message.AppendPut(nil, h, put), message.SizePut(h, put))

		deleted := &kv.DeleteResponse{Deleted: int64(r.IntN(100)), PrevKVs: randomKeyValues(r)}
		wantDeleted := deleteResponse(deleted)
		wantDeleted.Header = header
		compare(wantDeleted, message.AppendDelete(nil, h, deleted), message.SizeDelete(h, deleted))

		txn := randomTxnResponse(r, 2)
		wantTxn := txnResponse(txn)
		wantTxn.Header = header
		compare(wantTxn, message.AppendTxn(nil, h, txn), message.SizeTxn(h, txn))

		id, ttl := kv.LeaseID(r.Uint64()), int64(r.IntN(3))
		alive := message.AppendLease(nil, h, id, ttl)
		compare(&pb.LeaseKeepAliveResponse{Header: header, ID: int64(id), TTL: ttl}, alive, message.SizeLease(h, id, ttl))
		compare(&pb.LeaseGrantResponse{Header: header, ID: int64(id), TTL: ttl}, alive, message.SizeLease(h, id, ttl))
		compare(&pb.LeaseRevokeResponse{Header: header}, message.AppendEmpty(nil, h), message.SizeEmpty(h))

		list := make([]kv.Event, r.IntN(4))
		for i := range list {
			list[i] = kv.Event{Type: kv.EventType(r.IntN(2)), KV: randomKeyValue(r), PrevKV: randomPrevious(r)}
		}
		watched := message.AppendWatch(nil, h, 5, message.AppendEvents(nil, list))
		compare(&pb.WatchResponse{Header: header, WatchId: 5, Events: events(list)}, watched, message.SizeWatch(h, 5, message.AppendEvents(nil, list)))
	}
}
