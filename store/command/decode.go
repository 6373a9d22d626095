package command

import (
	"encoding/binary"
	"fmt"

	"github.com/xebec-io/xebec/api/kv"
)

// maxDepth bounds the nesting of transactions, so that corrupt input cannot exhaust the stack. No
// request reaches it, because protobuf rejects messages nested half as deep.
const maxDepth = 10_000

// Decode decodes b, which must be exactly one command. Keys and values in the result alias b.
func Decode(b []byte) (Command, error) {
	d := decoder{rest: b}
	c := d.command()
	if d.err == nil && len(d.rest) > 0 {
		d.fail("bytes after the end")
	}
	if d.err != nil {
		return Command{}, fmt.Errorf("%w: at byte %d: %s", ErrMalformed, len(b)-len(d.rest), d.err)
	}
	return c, nil
}

// SetsRecords reports whether b is a command that changes system records, without reading all of
// it.
func SetsRecords(b []byte) bool { return len(b) > 0 && kind(b[0]) == kindRecords }

// decoder reads from the front of rest. After the first error every method returns zero values and
// leaves rest where it is, so that callers check once, at the end.
type decoder struct {
	rest  []byte
	depth int
	err   error
}

func (d *decoder) fail(reason string) {
	if d.err == nil {
		d.err = fmt.Errorf("%s", reason)
	}
}

func (d *decoder) command() (c Command) {
	switch kind(d.byte()) {
	case kindTxn:
		c.Txn = d.txn()
	case kindCompact:
		c.Compact = new(kv.Revision(d.int()))
	case kindLeaseGrant:
		c.LeaseGrant = &LeaseGrant{ID: kv.LeaseID(d.int()), TTL: d.int()}
	case kindLeaseRevoke:
		c.LeaseRevoke = new(kv.LeaseID(d.int()))
	case kindLeaseCheckpoint:
		c.LeaseCheckpoint = make([]LeaseCheckpoint, d.count(2))
		for i := range c.LeaseCheckpoint {
			c.LeaseCheckpoint[i] = LeaseCheckpoint{ID: kv.LeaseID(d.int()), Remaining: d.int()}
		}
	case kindRecords:
		c.Records = d.records()
	case kindCopy:
		c.Copy = d.copy()
	default:
		d.fail("unknown kind")
	}
	return c
}

func (d *decoder) records() map[string][]byte {
	n := d.count(2)
	records := make(map[string][]byte, n)
	last := ""
	for i := range n {
		name := string(d.bytes())
		if i > 0 && name <= last {
			d.fail("record names out of order")
			return nil
		}
		last = name
		switch d.byte() {
		case 0:
			records[name] = nil
		case 1:
			value := d.bytes()
			if value == nil {
				value = []byte{}
			}
			records[name] = value
		default:
			d.fail("unknown record flag")
		}
	}
	return records
}

func (d *decoder) txn() *kv.TxnRequest {
	if d.depth++; d.depth > maxDepth {
		d.fail("transactions nested too deep")
		return nil
	}
	defer func() { d.depth-- }()
	t := &kv.TxnRequest{}
	if n := d.count(5); n > 0 {
		t.If = make([]kv.Compare, n)
	}
	for i := range t.If {
		d.compare(&t.If[i])
	}
	t.Then = d.ops()
	t.Else = d.ops()
	return t
}

func (d *decoder) compare(c *kv.Compare) {
	c.Target = kv.CompareTarget(d.byte())
	c.Result = kv.CompareResult(d.byte())
	c.Span = d.span()
	if c.Target == kv.CompareValue {
		c.Value = d.bytes()
	} else {
		c.Number = d.int()
	}
}

func (d *decoder) ops() []kv.Op {
	n := d.count(1)
	if n == 0 {
		return nil
	}
	ops := make([]kv.Op, n)
	for i := range ops {
		switch d.byte() {
		case opEmpty:
		case opRange:
			ops[i].Range = d.rangeRequest()
		case opPut:
			ops[i].Put = d.put()
		case opDelete:
			ops[i].Delete = &kv.DeleteRequest{PrevKV: d.flags(flagPrevKV)&flagPrevKV != 0, Span: d.span()}
		case opTxn:
			ops[i].Txn = d.txn()
		default:
			d.fail("unknown operation")
		}
		if d.err != nil {
			return nil
		}
	}
	return ops
}

func (d *decoder) rangeRequest() *kv.RangeRequest {
	flags := d.flags(flagKeysOnly | flagCountOnly | flagSerializable | flagBounds)
	r := &kv.RangeRequest{
		KeysOnly:     flags&flagKeysOnly != 0,
		CountOnly:    flags&flagCountOnly != 0,
		Serializable: flags&flagSerializable != 0,
		SortOrder:    kv.SortOrder(d.byte()),
		SortTarget:   kv.SortTarget(d.byte()),
	}
	r.Span = d.span()
	r.Revision = kv.Revision(d.int())
	r.Limit = d.int()
	if flags&flagBounds != 0 {
		r.MinModRevision, r.MaxModRevision = kv.Revision(d.int()), kv.Revision(d.int())
		r.MinCreateRevision, r.MaxCreateRevision = kv.Revision(d.int()), kv.Revision(d.int())
	}
	return r
}

func (d *decoder) put() *kv.PutRequest {
	flags := d.flags(flagPrevKV | flagIgnoreValue | flagIgnoreLease)
	return &kv.PutRequest{
		PrevKV:      flags&flagPrevKV != 0,
		IgnoreValue: flags&flagIgnoreValue != 0,
		IgnoreLease: flags&flagIgnoreLease != 0,
		Key:         d.bytes(),
		Lease:       kv.LeaseID(d.int()),
		Value:       d.bytes(),
	}
}

func (d *decoder) span() kv.Span {
	return kv.Span{Key: d.bytes(), End: d.bytes()}
}

func (d *decoder) flags(known byte) byte {
	b := d.byte()
	if b&^known != 0 {
		d.fail("unknown flag")
	}
	return b
}

func (d *decoder) byte() byte {
	if d.err != nil {
		return 0
	}
	if len(d.rest) == 0 {
		d.fail("unexpected end")
		return 0
	}
	b := d.rest[0]
	d.rest = d.rest[1:]
	return b
}

func (d *decoder) int() int64 {
	if d.err != nil {
		return 0
	}
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.fail("bad number")
		return 0
	}
	d.rest = d.rest[size:]
	return int64(n)
}

// count reads the number of elements that follow, each at least size bytes long. Checking it
// against the remaining input keeps corrupt data from causing a large allocation.
func (d *decoder) count(size int) int {
	n := d.int()
	if n < 0 || n > int64(len(d.rest)/size) {
		d.fail("count exceeds the bytes that follow")
		return 0
	}
	return int(n)
}

// bytes returns nil for an empty string.
func (d *decoder) bytes() []byte {
	n := d.count(1)
	if n == 0 {
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}
