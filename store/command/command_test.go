package command_test

import (
	"errors"
	"reflect"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
)

func samples() []command.Command {
	span := kv.Span{Key: []byte("a"), End: []byte("b")}
	return []command.Command{
		{Txn: &kv.TxnRequest{}},
		{Txn: &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte("k"), Value: []byte("v"), Lease: 7, PrevKV: true}}}}},
		{Txn: &kv.TxnRequest{
			If: []kv.Compare{
				{Span: kv.Span{Key: []byte("k")}, Target: kv.CompareMod, Result: kv.Equal, Number: 12},
				{Span: span, Target: kv.CompareValue, Result: kv.NotEqual, Value: []byte("x")},
			},
			Then: []kv.Op{
				{Range: &kv.RangeRequest{Span: span, Revision: 4, Limit: 500, SortOrder: kv.SortDescend, SortTarget: kv.SortByMod,
					KeysOnly: true, CountOnly: true, Serializable: true, MinModRevision: 1, MaxModRevision: 2, MinCreateRevision: 3, MaxCreateRevision: 4}},
				{Delete: &kv.DeleteRequest{Span: span, PrevKV: true}},
				{},
			},
			Else: []kv.Op{{Txn: &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte("k"), IgnoreValue: true, IgnoreLease: true}}}}}},
		}},
		{Compact: new(kv.Revision(1234567))},
		{Compact: new(kv.Revision(-1))},
		{LeaseGrant: &command.LeaseGrant{ID: -5, TTL: 60}},
		{LeaseRevoke: new(kv.LeaseID(1 << 62))},
		{LeaseCheckpoint: []command.LeaseCheckpoint{{ID: 1, Remaining: 2}, {ID: 3}}},
		{Records: map[string][]byte{"b": nil, "a": {}, "c": []byte("value")}},
		{Copy: &command.Copy{After: 3, Revision: 9, Parts: []string{"p"}, Leases: []command.LeaseGrant{{ID: 7, TTL: 5}}, Compact: 2,
			Changes: []command.Change{{Key: []byte("a")}, {Sub: 2, Key: []byte("k"), Value: []byte("v"), Create: 4, Version: 2, Lease: 7}}}},
	}
}

func TestRoundTrip(t *testing.T) {
	for _, want := range samples() {
		b := want.Append(nil)
		got, err := command.Decode(b)
		if err != nil {
			t.Errorf("%q: %v", b, err)
		} else if !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, want %+v", b, got, want)
		}
	}
}

// Every proper prefix of a command is refused: none of them is another command.
func TestDecodeCutShort(t *testing.T) {
	for _, c := range samples() {
		b := c.Append(nil)
		for n := range b {
			if _, err := command.Decode(b[:n]); !errors.Is(err, command.ErrMalformed) {
				t.Errorf("%q cut to %d bytes: error %v, want ErrMalformed", b, n, err)
			}
		}
	}
}

// FuzzDecode checks that any input is either rejected or survives a round trip.
func FuzzDecode(f *testing.F) {
	for _, c := range samples() {
		f.Add(c.Append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := command.Decode(b)
		if err != nil {
			return
		}
		again, err := command.Decode(c.Append(nil))
		if err != nil {
			t.Fatalf("%+v written and read back: %v", c, err)
		}
		if !reflect.DeepEqual(again, c) {
			t.Fatalf("got %+v, want %+v", again, c)
		}
	})
}

func BenchmarkPut(b *testing.B) {
	c := command.Command{Txn: &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: make([]byte, 50), Value: make([]byte, 256)}}}}}
	buf := c.Append(nil)
	b.Run("encode", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			buf = c.Append(buf[:0])
		}
	})
	b.Run("decode", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := command.Decode(buf); err != nil {
				b.Fatal(err)
			}
		}
	})
}
