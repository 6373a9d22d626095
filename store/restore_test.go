package store

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/lease"
)

// imported returns the stream of a store with these changes, and with leases in descending order.
func imported(t *testing.T, changes ...Change) *bytes.Buffer {
	t.Helper()
	source := Import{Leases: []lease.Lease{{ID: 9, TTL: 60}, {ID: 3, TTL: 60}}, Changes: func(yield func(Change, error) bool) {
		for _, c := range changes {
			if !yield(c, nil) {
				return
			}
		}
	}}
	var stream bytes.Buffer
	if _, err := source.WriteTo(&stream); err != nil {
		t.Fatal(err)
	}
	return &stream
}

func created(key string, value []byte, rev kv.Revision, sub int64) Change {
	return Change{Sub: sub, KV: kv.KeyValue{Key: []byte(key), Value: value, CreateRevision: rev, ModRevision: rev, Version: 1, Lease: 3}}
}

func TestRestoreOfSeveralSSTables(t *testing.T) {
	var changes []Change
	for i := range 20 {
		changes = append(changes, created(fmt.Sprintf("%02d", i), bytes.Repeat([]byte{byte(i)}, memTableBytes/8), kv.Revision(2+i), 0))
	}
	fs := vfs.NewMem()
	s := open(t, fs)
	if err := s.Restore(imported(t, changes...)); err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"restored", "reopened"} {
		got, err := s.Range(&kv.RangeRequest{Span: everything})
		if err != nil || len(got.KVs) != len(changes) {
			t.Fatalf("%s: %d keys, %v", when, len(got.KVs), err)
		}
		for i, pair := range got.KVs {
			if !bytes.Equal(pair.Value, changes[i].KV.Value) {
				t.Errorf("%s: %s has the wrong value", when, pair.Key)
			}
		}
		if l, _ := s.Lease(3); len(s.Leases()) != 2 || len(l.Keys) != len(changes) {
			t.Errorf("%s: the leases are %v, and lease 3 has %d keys", when, s.Leases(), len(l.Keys))
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = open(t, fs)
	}
}

func TestRestoreRejectsARepeatedRevision(t *testing.T) {
	err := open(t, vfs.NewMem()).Restore(imported(t, created("a", nil, 2, 0), created("b", nil, 2, 0)))
	if !errors.Is(err, errSnapshot) {
		t.Errorf("got %v, want %v", err, errSnapshot)
	}
}

func TestRestoreOnAFullDiskKeepsTheOldState(t *testing.T) {
	for _, kind := range []errorfs.OpKind{errorfs.OpCreate, errorfs.OpFileWrite, errorfs.OpFileSync} {
		var full atomic.Bool
		s := open(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if full.Load() && op.Kind == kind && strings.Contains(op.Path, "ingest") {
				return syscall.ENOSPC
			}
			return nil
		})))
		s.apply(put("old", "1"))
		for _, try := range []struct {
			err error
			key string
		}{{syscall.ENOSPC, "old"}, {nil, "new"}} {
			full.Store(try.err != nil)
			if err := s.Restore(imported(t, created("new", nil, 2, 0))); !errors.Is(err, try.err) {
				t.Errorf("%v: Restore returned %v, want %v", kind, err, try.err)
			}
			if got, err := s.Range(&kv.RangeRequest{Span: everything}); err != nil || len(got.KVs) != 1 || string(got.KVs[0].Key) != try.key {
				t.Errorf("%v: found %+v, %v; want the key %s", kind, got, err, try.key)
			}
		}
	}
}

func TestRestoreWithoutHardLinks(t *testing.T) {
	s := open(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpLink {
			return syscall.EPERM
		}
		return nil
	})))
	if err := s.Restore(imported(t, created("a", []byte("1"), 2, 0))); err != nil {
		t.Fatal(err)
	}
	if got, err := s.Range(&kv.RangeRequest{Span: everything}); err != nil || len(got.KVs) != 1 || string(got.KVs[0].Value) != "1" {
		t.Errorf("found %+v, %v", got, err)
	}
}

func TestImportRejectsAnOverflow(t *testing.T) {
	source := Import{Changes: func(func(Change, error) bool) {}, Skip: math.MaxInt64}
	if _, err := source.WriteTo(io.Discard); err == nil || !strings.Contains(err.Error(), "overflow") {
		t.Errorf("got %v", err)
	}
}
