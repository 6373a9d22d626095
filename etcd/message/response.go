package message

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/xebec-io/xebec/api/kv"
)

// Header is the ResponseHeader: the responding member, and its revision and term.
type Header struct {
	Cluster, Member uint64
	Revision        kv.Revision
	Term            uint64
}

// These functions compute the sizes of fields and append them. As in proto3, zero values are
// omitted.

func sizeNumber(id protowire.Number, n uint64) int {
	if n == 0 {
		return 0
	}
	return protowire.SizeTag(id) + protowire.SizeVarint(n)
}

func appendNumber(dst []byte, id protowire.Number, n uint64) []byte {
	if n == 0 {
		return dst
	}
	return protowire.AppendVarint(protowire.AppendTag(dst, id, protowire.VarintType), n)
}

func sizeBytes(id protowire.Number, n int) int {
	if n == 0 {
		return 0
	}
	return sizeMessage(id, n)
}

func appendBytes(dst []byte, id protowire.Number, b []byte) []byte {
	if len(b) == 0 {
		return dst
	}
	return append(appendMessage(dst, id, len(b)), b...)
}

// An embedded message is encoded even if it is empty. The size is that of its content, which the
// caller appends.

func sizeMessage(id protowire.Number, size int) int {
	return protowire.SizeTag(id) + protowire.SizeVarint(uint64(size)) + size
}

func appendMessage(dst []byte, id protowire.Number, size int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(dst, id, protowire.BytesType), uint64(size))
}

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

func (h *Header) size() int {
	return sizeNumber(1, h.Cluster) + sizeNumber(2, h.Member) + sizeNumber(3, uint64(h.Revision)) + sizeNumber(4, h.Term)
}

// append writes the header as the first field of a message.
func (h *Header) append(dst []byte) []byte {
	dst = appendMessage(dst, 1, h.size())
	dst = appendNumber(appendNumber(dst, 1, h.Cluster), 2, h.Member)
	return appendNumber(appendNumber(dst, 3, uint64(h.Revision)), 4, h.Term)
}

func sizeKeyValue(v *kv.KeyValue) int { return sizeWithValue(v, len(v.Value)) }

func sizeWithValue(v *kv.KeyValue, value int) int {
	return sizeBytes(1, len(v.Key)) + sizeNumber(2, uint64(v.CreateRevision)) + sizeNumber(3, uint64(v.ModRevision)) +
		sizeNumber(4, uint64(v.Version)) + sizeBytes(5, value) + sizeNumber(6, uint64(v.Lease))
}

func appendKeyValue(dst []byte, id protowire.Number, v *kv.KeyValue) []byte {
	return AppendKeyValue(appendMessage(dst, id, sizeKeyValue(v)), v)
}

// AppendKeyValue appends a KeyValue, which is also what etcd's database has for every change.
func AppendKeyValue(dst []byte, v *kv.KeyValue) []byte {
	dst = appendBytes(dst, 1, v.Key)
	dst = appendNumber(dst, 2, uint64(v.CreateRevision))
	dst = appendNumber(dst, 3, uint64(v.ModRevision))
	dst = appendNumber(dst, 4, uint64(v.Version))
	dst = appendBytes(dst, 5, v.Value)
	return appendNumber(dst, 6, uint64(v.Lease))
}

// SizeRange returns the length of what AppendRange appends.
func SizeRange(h Header, r *kv.RangeResponse) int {
	size := sizeMessage(1, h.size()) + sizeNumber(3, bit(r.More)) + sizeNumber(4, uint64(r.Count))
	for i := range r.KVs {
		size += SizeRangeKey(&r.KVs[i], len(r.KVs[i].Value))
	}
	return size
}

// AppendRange appends a RangeResponse.
func AppendRange(dst []byte, h Header, r *kv.RangeResponse) []byte {
	dst = h.append(dst)
	for i := range r.KVs {
		dst = AppendRangeKey(dst, &r.KVs[i])
	}
	return appendNumber(appendNumber(dst, 3, bit(r.More)), 4, uint64(r.Count))
}

// SizeRangeKey returns the length of what AppendRangeKey appends when the value has so many bytes.
func SizeRangeKey(v *kv.KeyValue, value int) int { return sizeMessage(2, sizeWithValue(v, value)) }

// AppendRangeKey adds one key to a RangeResponse. It may follow all other fields.
func AppendRangeKey(dst []byte, v *kv.KeyValue) []byte { return appendKeyValue(dst, 2, v) }

// SizePut returns the length of what AppendPut appends.
func SizePut(h Header, r *kv.PutResponse) int {
	size := sizeMessage(1, h.size())
	if r.PrevKV != nil {
		size += sizeMessage(2, sizeKeyValue(r.PrevKV))
	}
	return size
}

// AppendPut appends a PutResponse.
func AppendPut(dst []byte, h Header, r *kv.PutResponse) []byte {
	dst = h.append(dst)
	if r.PrevKV != nil {
		dst = appendKeyValue(dst, 2, r.PrevKV)
	}
	return dst
}

// SizeDelete returns the length of what AppendDelete appends.
func SizeDelete(h Header, r *kv.DeleteResponse) int {
	size := sizeMessage(1, h.size()) + sizeNumber(2, uint64(r.Deleted))
	for i := range r.PrevKVs {
		size += sizeMessage(3, sizeKeyValue(&r.PrevKVs[i]))
	}
	return size
}

// AppendDelete appends a DeleteRangeResponse.
func AppendDelete(dst []byte, h Header, r *kv.DeleteResponse) []byte {
	dst = appendNumber(h.append(dst), 2, uint64(r.Deleted))
	for i := range r.PrevKVs {
		dst = appendKeyValue(dst, 3, &r.PrevKVs[i])
	}
	return dst
}

// SizeTxn returns the length of what AppendTxn appends.
func SizeTxn(h Header, r *kv.TxnResponse) int {
	size := sizeMessage(1, h.size()) + sizeNumber(2, bit(r.Succeeded))
	for i := range r.Responses {
		_, content := sizeOp(&r.Responses[i], r.Revision)
		size += sizeMessage(3, content)
	}
	return size
}

// AppendTxn appends a TxnResponse. As in etcd, the headers of its nested responses contain only the
// revision.
func AppendTxn(dst []byte, h Header, r *kv.TxnResponse) []byte {
	dst = appendNumber(h.append(dst), 2, bit(r.Succeeded))
	inner := Header{Revision: r.Revision}
	for i := range r.Responses {
		op := &r.Responses[i]
		size, content := sizeOp(op, r.Revision)
		dst = appendMessage(dst, 3, content)
		switch {
		case op.Range != nil:
			dst = AppendRange(appendMessage(dst, 1, size), inner, op.Range)
		case op.Put != nil:
			dst = AppendPut(appendMessage(dst, 2, size), inner, op.Put)
		case op.Delete != nil:
			dst = AppendDelete(appendMessage(dst, 3, size), inner, op.Delete)
		case op.Txn != nil:
			dst = AppendTxn(appendMessage(dst, 4, size), inner, op.Txn)
		}
	}
	return dst
}

// sizeOp returns the length of a response, and that of the enclosing ResponseOp.
func sizeOp(op *kv.OpResponse, revision kv.Revision) (size, content int) {
	h := Header{Revision: revision}
	switch {
	case op.Range != nil:
		size = SizeRange(h, op.Range)
	case op.Put != nil:
		size = SizePut(h, op.Put)
	case op.Delete != nil:
		size = SizeDelete(h, op.Delete)
	case op.Txn != nil:
		size = SizeTxn(h, op.Txn)
	default:
		return 0, 0
	}
	return size, sizeMessage(1, size) // all four have tags of one byte
}

// SizeEmpty returns the length of what AppendEmpty appends.
func SizeEmpty(h Header) int { return sizeMessage(1, h.size()) }

// AppendEmpty appends a response that contains only its header, such as a LeaseRevokeResponse.
func AppendEmpty(dst []byte, h Header) []byte { return h.append(dst) }

// SizeLease returns the length of what AppendLease appends.
func SizeLease(h Header, id kv.LeaseID, ttl int64) int {
	return sizeMessage(1, h.size()) + sizeNumber(2, uint64(id)) + sizeNumber(3, uint64(ttl))
}

// AppendLease appends a LeaseGrantResponse or a LeaseKeepAliveResponse.
func AppendLease(dst []byte, h Header, id kv.LeaseID, ttl int64) []byte {
	return appendNumber(appendNumber(h.append(dst), 2, uint64(id)), 3, uint64(ttl))
}

// AppendEvents appends the events field of a WatchResponse. Watchers that see the same events can
// share these bytes.
func AppendEvents(dst []byte, events []kv.Event) []byte {
	for i := range events {
		e := &events[i]
		size := sizeNumber(1, uint64(e.Type)) + sizeMessage(2, sizeKeyValue(&e.KV))
		if e.PrevKV != nil {
			size += sizeMessage(3, sizeKeyValue(e.PrevKV))
		}
		dst = appendNumber(appendMessage(dst, 11, size), 1, uint64(e.Type))
		dst = appendKeyValue(dst, 2, &e.KV)
		if e.PrevKV != nil {
			dst = appendKeyValue(dst, 3, e.PrevKV)
		}
	}
	return dst
}

// SizeWatch returns the length of what AppendWatch appends.
func SizeWatch(h Header, watch int64, events []byte) int {
	return sizeMessage(1, h.size()) + sizeNumber(2, uint64(watch)) + len(events)
}

// AppendWatch appends a WatchResponse with events that AppendEvents wrote.
func AppendWatch(dst []byte, h Header, watch int64, events []byte) []byte {
	return append(appendNumber(h.append(dst), 2, uint64(watch)), events...)
}
