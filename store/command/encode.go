package command

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/xebec-io/xebec/api/kv"
)

// Tags of an operation inside a transaction. etcd's API allows an operation with nothing in it.
const (
	opEmpty byte = iota
	opRange
	opPut
	opDelete
	opTxn
)

// Flags of a range.
const (
	flagKeysOnly = 1 << iota
	flagCountOnly
	flagSerializable
	flagBounds // the four revision bounds follow
)

// Flags of a put and a delete.
const (
	flagPrevKV = 1 << iota
	flagIgnoreValue
	flagIgnoreLease
)

// Append appends the command's encoding to dst and returns the result. It panics if no field is
// set, which is a bug in the caller.
func (c *Command) Append(dst []byte) []byte {
	switch {
	case c.Txn != nil:
		return appendTxn(append(dst, byte(kindTxn)), c.Txn)
	case c.Compact != nil:
		return appendInt(append(dst, byte(kindCompact)), int64(*c.Compact))
	case c.LeaseGrant != nil:
		dst = appendInt(append(dst, byte(kindLeaseGrant)), int64(c.LeaseGrant.ID))
		return appendInt(dst, c.LeaseGrant.TTL)
	case c.LeaseRevoke != nil:
		return appendInt(append(dst, byte(kindLeaseRevoke)), int64(*c.LeaseRevoke))
	case c.LeaseCheckpoint != nil:
		dst = appendInt(append(dst, byte(kindLeaseCheckpoint)), int64(len(c.LeaseCheckpoint)))
		for _, cp := range c.LeaseCheckpoint {
			dst = appendInt(appendInt(dst, int64(cp.ID)), cp.Remaining)
		}
		return dst
	case c.Records != nil:
		return appendRecords(append(dst, byte(kindRecords)), c.Records)
	case c.Copy != nil:
		return appendCopy(append(dst, byte(kindCopy)), c.Copy)
	}
	panic("command: no field is set")
}

// appendRecords sorts the records by name, so that the encoding is deterministic.
func appendRecords(dst []byte, records map[string][]byte) []byte {
	dst = appendInt(dst, int64(len(records)))
	for _, name := range slices.Sorted(maps.Keys(records)) {
		dst = appendInt(dst, int64(len(name)))
		dst = append(dst, name...)
		value := records[name]
		dst = appendBool(dst, value != nil)
		if value != nil {
			dst = appendBytes(dst, value)
		}
	}
	return dst
}

func appendTxn(dst []byte, t *kv.TxnRequest) []byte {
	dst = appendInt(dst, int64(len(t.If)))
	for i := range t.If {
		dst = appendCompare(dst, &t.If[i])
	}
	dst = appendOps(dst, t.Then)
	return appendOps(dst, t.Else)
}

func appendCompare(dst []byte, c *kv.Compare) []byte {
	dst = append(dst, byte(c.Target), byte(c.Result))
	dst = appendSpan(dst, c.Span)
	if c.Target == kv.CompareValue {
		return appendBytes(dst, c.Value)
	}
	return appendInt(dst, c.Number)
}

func appendOps(dst []byte, ops []kv.Op) []byte {
	dst = appendInt(dst, int64(len(ops)))
	for i := range ops {
		switch op := &ops[i]; {
		case op.Range != nil:
			dst = appendRange(append(dst, opRange), op.Range)
		case op.Put != nil:
			dst = appendPut(append(dst, opPut), op.Put)
		case op.Delete != nil:
			dst = append(dst, opDelete, flag(op.Delete.PrevKV, flagPrevKV))
			dst = appendSpan(dst, op.Delete.Span)
		case op.Txn != nil:
			dst = appendTxn(append(dst, opTxn), op.Txn)
		default:
			dst = append(dst, opEmpty)
		}
	}
	return dst
}

func appendRange(dst []byte, r *kv.RangeRequest) []byte {
	bounds := r.MinModRevision != 0 || r.MaxModRevision != 0 || r.MinCreateRevision != 0 || r.MaxCreateRevision != 0
	dst = append(dst, flag(r.KeysOnly, flagKeysOnly)|flag(r.CountOnly, flagCountOnly)|
		flag(r.Serializable, flagSerializable)|flag(bounds, flagBounds),
		byte(r.SortOrder), byte(r.SortTarget))
	dst = appendSpan(dst, r.Span)
	dst = appendInt(appendInt(dst, int64(r.Revision)), r.Limit)
	if bounds {
		dst = appendInt(appendInt(dst, int64(r.MinModRevision)), int64(r.MaxModRevision))
		dst = appendInt(appendInt(dst, int64(r.MinCreateRevision)), int64(r.MaxCreateRevision))
	}
	return dst
}

func appendPut(dst []byte, p *kv.PutRequest) []byte {
	dst = append(dst, flag(p.PrevKV, flagPrevKV)|flag(p.IgnoreValue, flagIgnoreValue)|flag(p.IgnoreLease, flagIgnoreLease))
	dst = appendInt(appendBytes(dst, p.Key), int64(p.Lease))
	return appendBytes(dst, p.Value)
}

func appendSpan(dst []byte, s kv.Span) []byte {
	return appendBytes(appendBytes(dst, s.Key), s.End)
}

func appendBytes(dst, b []byte) []byte {
	return append(appendInt(dst, int64(len(b))), b...)
}

// appendInt takes ten bytes for a negative number. Those are rare, mostly from invalid requests.
func appendInt(dst []byte, n int64) []byte {
	return binary.AppendUvarint(dst, uint64(n))
}

func appendBool(dst []byte, b bool) []byte {
	return append(dst, flag(b, 1))
}

func flag(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}
