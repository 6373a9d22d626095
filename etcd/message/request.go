package message

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/xebec-io/xebec/api/kv"
)

// fields iterates over the fields of a message. It supports only the varint and length-delimited
// wire types, which is all that these messages use.
type fields struct {
	rest   []byte
	bad    bool // the rest makes no sense
	id     protowire.Number
	number uint64
	bytes  []byte
}

func (f *fields) next() bool {
	if len(f.rest) == 0 || f.bad {
		return false
	}
	id, kind, n := protowire.ConsumeTag(f.rest)
	if n < 0 {
		f.bad = true
		return false
	}
	f.id, f.rest = id, f.rest[n:]
	switch kind {
	case protowire.VarintType:
		f.number, n = protowire.ConsumeVarint(f.rest)
		f.bytes = nil
	case protowire.BytesType:
		f.bytes, n = protowire.ConsumeBytes(f.rest)
		f.bytes = f.bytes[:len(f.bytes):len(f.bytes)] // never nil, and nobody appends to its neighbour
	default:
		n = -1
	}
	if n < 0 {
		f.bad = true
		return false
	}
	f.rest = f.rest[n:]
	return true
}

// Each of these reads the present field if it has the right type.

func (f *fields) data(to *[]byte) {
	f.bad = f.bad || f.bytes == nil
	*to = f.bytes
}

func (f *fields) flag(to *bool) {
	f.bad = f.bad || f.bytes != nil
	*to = f.number != 0
}

func readNumber[T ~int64](f *fields, to *T) {
	f.bad = f.bad || f.bytes != nil
	*to = T(f.number)
}

func readEnum[T ~uint8](f *fields, to *T, highest T) {
	f.bad = f.bad || f.bytes != nil || f.number > uint64(highest)
	*to = T(f.number)
}

// ReadRange reads a RangeRequest.
func ReadRange(b []byte) (r kv.RangeRequest, ok bool) {
	f := fields{rest: b}
	for f.next() {
		switch f.id {
		case 1:
			f.data(&r.Key)
		case 2:
			f.data(&r.End)
		case 3:
			readNumber(&f, &r.Limit)
		case 4:
			readNumber(&f, &r.Revision)
		case 5:
			readEnum(&f, &r.SortOrder, kv.SortDescend)
		case 6:
			readEnum(&f, &r.SortTarget, kv.SortByValue)
		case 7:
			f.flag(&r.Serializable)
		case 8:
			f.flag(&r.KeysOnly)
		case 9:
			f.flag(&r.CountOnly)
		case 10:
			readNumber(&f, &r.MinModRevision)
		case 11:
			readNumber(&f, &r.MaxModRevision)
		case 12:
			readNumber(&f, &r.MinCreateRevision)
		case 13:
			readNumber(&f, &r.MaxCreateRevision)
		default:
			return r, false
		}
	}
	return r, !f.bad
}

// ReadPut reads a PutRequest.
func ReadPut(b []byte) (r kv.PutRequest, ok bool) {
	f := fields{rest: b}
	for f.next() {
		switch f.id {
		case 1:
			f.data(&r.Key)
		case 2:
			f.data(&r.Value)
		case 3:
			readNumber(&f, &r.Lease)
		case 4:
			f.flag(&r.PrevKV)
		case 5:
			f.flag(&r.IgnoreValue)
		case 6:
			f.flag(&r.IgnoreLease)
		default:
			return r, false
		}
	}
	return r, !f.bad
}

// ReadDelete reads a DeleteRangeRequest.
func ReadDelete(b []byte) (r kv.DeleteRequest, ok bool) {
	f := fields{rest: b}
	for f.next() {
		switch f.id {
		case 1:
			f.data(&r.Key)
		case 2:
			f.data(&r.End)
		case 3:
			f.flag(&r.PrevKV)
		default:
			return r, false
		}
	}
	return r, !f.bad
}

// ReadTxn decodes a TxnRequest that has no nested transactions, at most limit comparisons, and at
// most limit operations per branch.
func ReadTxn(b []byte, limit int) (r kv.TxnRequest, ok bool) {
	f := fields{rest: b}
	for f.next() {
		if f.bytes == nil {
			return r, false
		}
		list := &r.Then
		switch f.id {
		case 1:
			c, ok := readCompare(f.bytes)
			if !ok || len(r.If) == limit {
				return r, false
			}
			r.If = append(r.If, c)
			continue
		case 2:
		case 3:
			list = &r.Else
		default:
			return r, false
		}
		op, ok := readOp(f.bytes)
		if !ok || len(*list) == limit {
			return r, false
		}
		*list = append(*list, op)
	}
	return r, !f.bad
}

func readOp(b []byte) (op kv.Op, ok bool) {
	f := fields{rest: b}
	if !f.next() || f.bytes == nil || len(f.rest) > 0 { // a second field would replace the first or be merged with it
		return op, false
	}
	switch f.id {
	case 1:
		var r kv.RangeRequest
		r, ok = ReadRange(f.bytes)
		op.Range = &r
	case 2:
		var r kv.PutRequest
		r, ok = ReadPut(f.bytes)
		op.Put = &r
	case 3:
		var r kv.DeleteRequest
		r, ok = ReadDelete(f.bytes)
		op.Delete = &r
	}
	return op, ok
}

// The fields of a Compare of which only one can be set, by the target that they belong to.
var comparands = [...]protowire.Number{
	kv.CompareVersion: 4, kv.CompareCreate: 5, kv.CompareMod: 6, kv.CompareValue: 7, kv.CompareLease: 8,
}

func readCompare(b []byte) (c kv.Compare, ok bool) {
	f := fields{rest: b}
	var comparand fields // the last one counts
	for f.next() {
		switch f.id {
		case 1:
			readEnum(&f, &c.Result, kv.NotEqual)
		case 2:
			readEnum(&f, &c.Target, kv.CompareLease)
		case 3:
			f.data(&c.Key)
		case 64:
			f.data(&c.End)
		case 4, 5, 6, 7, 8:
			if (f.id == 7) != (f.bytes != nil) {
				return c, false
			}
			comparand = f
		default:
			return c, false
		}
	}
	if !f.bad && comparand.id == comparands[c.Target] {
		c.Number, c.Value = int64(comparand.number), comparand.bytes
	}
	if c.Target == kv.CompareValue {
		c.Number = 0
	}
	return c, !f.bad
}

// ReadGrant reads a LeaseGrantRequest.
func ReadGrant(b []byte) (id kv.LeaseID, ttl int64, ok bool) {
	f := fields{rest: b}
	for f.next() {
		switch f.id {
		case 1:
			readNumber(&f, &ttl)
		case 2:
			readNumber(&f, &id)
		default:
			return 0, 0, false
		}
	}
	return id, ttl, !f.bad
}

// ReadLeaseID reads a LeaseKeepAliveRequest or a LeaseRevokeRequest.
func ReadLeaseID(b []byte) (id kv.LeaseID, ok bool) {
	f := fields{rest: b}
	for f.next() {
		if f.id != 1 {
			return 0, false
		}
		readNumber(&f, &id)
	}
	return id, !f.bad
}
