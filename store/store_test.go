package store

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
)

// fixture is a store with the entries' indexes counted.
type fixture struct {
	*Store
	t testing.TB
}

func open(t testing.TB, fs vfs.FS) *fixture {
	t.Helper()
	s, err := Open(Config{FS: fs, Dir: "store"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return &fixture{s, t}
}

// apply applies the commands as one entry.
func (f *fixture) apply(commands ...command.Command) []Result {
	f.t.Helper()
	entry := make([][]byte, len(commands))
	for i := range commands {
		entry[i] = commands[i].Append(nil)
	}
	results, err := f.Apply(f.Applied()+1, entry)
	if err != nil {
		f.t.Fatal(err)
	}
	for _, b := range entry {
		clear(b) // the store must have copied what it keeps
	}
	return results
}

func put(key, value string) command.Command {
	return txn(kv.Op{Put: &kv.PutRequest{Key: []byte(key), Value: []byte(value)}})
}

func remove(key string) command.Command {
	return txn(kv.Op{Delete: &kv.DeleteRequest{Span: kv.Span{Key: []byte(key)}}})
}

func txn(ops ...kv.Op) command.Command { return command.Command{Txn: &kv.TxnRequest{Then: ops}} }

func compact(rev kv.Revision) command.Command { return command.Command{Compact: &rev} }

func TestPutGetWatchRestart(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	w, err := s.Watch(kv.WatchRequest{Span: kv.Prefix([]byte("a")), PrevKV: true}, nil)
	if err != nil {
		t.Fatal(err)
	}
	s.apply(put("a", "1"), put("a", "2"), put("b", "3"))
	s.apply(remove("a"))
	resp, err := w.Next(t.Context())
	if err != nil || len(resp.Events) != 3 || resp.Revision != 5 || string(resp.Events[1].PrevKV.Value) != "1" {
		t.Fatalf("%+v, %v", resp, err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, fs)
	got, err := s.Range(&kv.RangeRequest{Span: kv.Prefix(nil), Revision: 3})
	if err != nil || got.Revision != 5 || got.Count != 1 || string(got.KVs[0].Value) != "2" {
		t.Fatalf("%+v, %v", got, err)
	}
}

// Pebble's options have no checksum, and a change to them is treated like any other corruption.
func TestDamagedOptions(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	s.apply(put("a", "1"))
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	found, err := pebble.Peek(s.writer.db.path, fs)
	if err != nil {
		t.Fatal(err)
	}
	name := found.OptionsFilename
	file, err := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(file)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(text, []byte("leveldb.BytewiseComparator"))
	if _, err := file.WriteAt([]byte{0xe5}, int64(at+1)); err != nil {
		t.Fatal(err)
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := Open(Config{FS: fs, Dir: "store"})
	if err == nil {
		again.Close()
	}
	if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
		t.Errorf("the store opens with %v", err)
	}
}

// With the size of the tables instead, a store with highly compressible values would write useless
// snapshots constantly.
func TestSnapshotBytesAreNotCompressed(t *testing.T) {
	const size = 1 << 20
	s := open(t, vfs.NewMem())
	s.apply(put("a", strings.Repeat("a", size)))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	if got := s.SnapshotBytes(); got < size || got > 3*size { // for a moment it may count as both flushed and not
		t.Errorf("%d bytes for a value of %d", got, size)
	}
}

func TestOnlyWantedValuesAreCached(t *testing.T) {
	s := open(t, vfs.NewMem())
	expect := func(key string, want bool, why string) {
		t.Helper()
		s.apply(put(key, "1"))
		if got := s.writer.tree.Get([]byte(key)).Cached(); got != want {
			t.Errorf("%s: cached is %v", why, got)
		}
	}
	expect("a", false, "a new key")
	expect("a", false, "a key that was never read")
	if _, err := s.Range(&kv.RangeRequest{Span: kv.Span{Key: []byte("a")}}); err != nil {
		t.Fatal(err)
	}
	expect("a", true, "a key that was read")
	w, err := s.Watch(kv.WatchRequest{Span: kv.Prefix(nil), PrevKV: true}, nil)
	if err != nil {
		t.Fatal(err)
	}
	expect("b", true, "beside a watcher of previous values")
	w.Close()
	expect("c", false, "after that watcher")
}
