package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/xebec-io/xebec/api/kv"
)

// outages is a disk that remembers what it would be after a power cut at each moment.
type outages struct {
	vfs.FS
	mem *vfs.MemFS
	rnd *rand.Rand

	mu    sync.Mutex
	disks []*vfs.MemFS // what a cut before each writing operation would leave
	on    bool
}

func newOutages() *outages {
	o := &outages{mem: vfs.NewCrashableMem(), rnd: rand.New(rand.NewPCG(1, 1))}
	o.FS = errorfs.Wrap(o.mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			o.mu.Lock()
			defer o.mu.Unlock()
			if o.on {
				o.disks = append(o.disks, o.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: o.rnd}))
			}
		}
		return nil
	}))
	return o
}

// Lock excludes CrashClone. MemFS.Lock takes a read lock twice, and deadlocks if a clone begins in
// between.
func (o *outages) Lock(name string) (io.Closer, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mem.Lock(name)
}

// record starts or ends the remembering.
func (o *outages) record(on bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.on = on
}

// After a power cut at any point, the store is exactly at some entry, and not before the last one
// that it reported as durable.
func TestPowerCutLeavesAnEntryWhole(t *testing.T) {
	disk := newOutages()
	s := open(t, disk)
	type entry struct {
		hash    uint64
		kv      uint32
		durable uint64
		disks   int // remembered before it was applied
	}
	entries := []entry{{kv: hashKV(t, s.Store)}}
	disk.record(true)
	for n := range 40 {
		if n > 0 && n%15 == 0 {
			s.apply(compact(s.Revision() - 10))
			s.sweeper.wait(context.Background())
		} else {
			s.apply(put(fmt.Sprint("key", n%7), strings.Repeat("x", n*100)), put("both", fmt.Sprint(n)))
		}
		if n%6 == 5 {
			if err := s.Flush(); err != nil {
				t.Fatal(err)
			}
		}
		_, hash := s.Hash()
		disk.mu.Lock()
		entries = append(entries, entry{hash: hash, kv: hashKV(t, s.Store), durable: s.Durable(), disks: len(disk.disks)})
		disk.mu.Unlock()
	}
	disk.record(false)
	if len(disk.disks) < 30 {
		t.Fatalf("only %d moments to look at", len(disk.disks))
	}
	at := 0
	for i, left := range disk.disks {
		for at+1 < len(entries) && entries[at+1].disks <= i {
			at++
		}
		after, err := Open(Config{FS: left, Dir: "store"})
		if err != nil {
			t.Fatalf("power cut %d, after entry %d: %v", i, at, err)
		}
		index, hash := after.Hash()
		if index < entries[at].durable || hash != entries[index].hash || hashKV(t, after) != entries[index].kv {
			t.Errorf("power cut %d, after entry %d (durable %d): found entry %d with hash %x, want %x",
				i, at, entries[at].durable, index, hash, entries[index].hash)
		}
		if err := after.Close(); err != nil {
			t.Error(err)
		}
	}
}

func hashKV(t *testing.T, s *Store) uint32 {
	t.Helper()
	hash, _, _, err := s.HashKV(0)
	if err != nil {
		t.Fatal(err)
	}
	return hash
}

// A power cut while a snapshot is being restored leaves the old state or the new one.
func TestPowerCutWhileRestoring(t *testing.T) {
	from := open(t, vfs.NewMem())
	from.apply(put("a", "new"), put("b", "new"))
	var stream bytes.Buffer
	snapshot, err := from.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := snapshot.WriteTo(&stream); err != nil {
		t.Fatal(err)
	}
	if err := snapshot.Close(); err != nil {
		t.Fatal(err)
	}

	disk := newOutages()
	s := open(t, disk)
	s.apply(put("a", "old"))
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	disk.record(true)
	if err := s.Restore(&stream); err != nil {
		t.Fatal(err)
	}
	disk.record(false)
	found := map[string]int{}
	for i, left := range append(disk.disks, disk.mem.CrashClone(vfs.CrashCloneCfg{})) {
		after, err := Open(Config{FS: left, Dir: "store"})
		if err != nil {
			t.Fatalf("power cut %d: %v", i, err)
		}
		got, err := after.Range(&kv.RangeRequest{Span: kv.Prefix(nil)})
		if err != nil {
			t.Fatal(err)
		}
		state := fmt.Sprintf("%s, %d keys", got.KVs[0].Value, got.Count)
		found[state]++
		if state != "old, 1 keys" && state != "new, 2 keys" {
			t.Errorf("power cut %d left %q", i, state)
		}
		if err := after.Close(); err != nil {
			t.Error(err)
		}
	}
	if len(found) != 2 || found["new, 2 keys"] == 0 {
		t.Errorf("found %v, want both states", found)
	}
}

// A snapshot that is cut short or altered is refused, and the store keeps what it had.
func TestRestoreRefusesDamage(t *testing.T) {
	s := open(t, vfs.NewMem())
	s.apply(put("a", "1"))
	snapshot, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var stream bytes.Buffer
	if _, err := snapshot.WriteTo(&stream); err != nil {
		t.Fatal(err)
	}
	if err := snapshot.Close(); err != nil {
		t.Fatal(err)
	}
	s.apply(put("a", "2"))
	whole := stream.Bytes()
	for i := 0; i < len(whole); i += 5 {
		altered := bytes.Clone(whole)
		altered[i] ^= 0x10
		for _, damaged := range [][]byte{whole[:i], altered} {
			if err := s.Restore(bytes.NewReader(damaged)); err == nil {
				t.Errorf("damage at byte %d of %d went unnoticed", i, len(whole))
			}
		}
	}
	if got, err := s.Range(&kv.RangeRequest{Span: kv.Span{Key: []byte("a")}}); err != nil || string(got.KVs[0].Value) != "2" {
		t.Errorf("after the attempts: %+v, %v", got, err)
	}
}

// A disk that does not write any more stops the store with the reason, and does not hang it.
func TestDiskFailureStopsTheStore(t *testing.T) {
	broken := errors.New("input/output error")
	fails := make(chan struct{})
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		select {
		case <-fails:
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				return broken
			}
		default:
		}
		return nil
	}))
	s, err := Open(Config{FS: fs, Dir: "store"})
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{s, t}
	f.apply(put("a", "1"))
	close(fails)
	if err := s.Flush(); err == nil {
		t.Error("flushed to a broken disk")
	}
	<-s.Failed()
	if !errors.Is(s.Err(), broken) {
		t.Errorf("failed with %v, want %v", s.Err(), broken)
	}
	if _, err := s.Apply(2, nil); !errors.Is(err, broken) {
		t.Errorf("applied after the failure: %v", err)
	}
	if got, err := s.Range(&kv.RangeRequest{Span: kv.Span{Key: []byte("a")}}); err != nil || got.Count != 1 {
		t.Errorf("what is in memory cannot be read: %v", err)
	}
	s.Close()
}
