package store

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
)

// A store that starts from a checkpoint responds like one that read its whole history, for random
// positions of the checkpoint and the power cut.
func TestOpenFromCheckpoint(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 0))
			disk := vfs.NewCrashableMem()
			s := open(t, disk)
			for n := range 300 {
				key := fmt.Sprintf("key%02d", rnd.IntN(80))
				if rnd.IntN(4) == 0 {
					s.apply(remove(key))
				} else {
					s.apply(put(key, fmt.Sprint(n)))
				}
				if rnd.IntN(60) == 0 && s.Revision() > s.CompactRevision()+10 {
					s.apply(compact(s.Revision() - 10))
					if rnd.IntN(2) == 0 {
						s.sweeper.wait(t.Context())
					}
				}
				if n == 150 {
					s.saveCheckpoint()
				}
			}
			s.sweeper.wait(t.Context())
			left := disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rnd})
			fast := open(t, left.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rnd}))
			if err := left.Remove("store/db-000001/" + checkpointName); err != nil {
				t.Fatal(err)
			}
			slow := open(t, left)
			if fast.unsaved.Load() >= slow.unsaved.Load() {
				t.Errorf("the checkpoint did not help: %d changes read instead of %d", fast.unsaved.Load(), slow.unsaved.Load())
			}
			if fast.Applied() != slow.Applied() {
				t.Fatalf("at entry %d and %d", fast.Applied(), slow.Applied())
			}
			for rev := slow.CompactRevision(); rev <= slow.Revision(); rev++ {
				q := &kv.RangeRequest{Span: kv.Prefix(nil), Revision: rev}
				want, err := slow.Range(q)
				if err != nil {
					t.Fatal(err)
				}
				got, err := fast.Range(q)
				if err != nil {
					t.Fatal(err)
				}
				if fmt.Sprint(got) != fmt.Sprint(want) {
					t.Fatalf("revision %d: %v, want %v", rev, got, want)
				}
			}
		})
	}
}

// saveCheckpoint does the sweeper's part in its place.
func (f *fixture) saveCheckpoint() {
	f.t.Helper()
	f.sweeper.stop()
	if err := f.saveIndex(); err != nil {
		f.t.Fatal(err)
	}
	f.sweeper = startSweeper(f.Store)
}

// However the file is damaged, the store opens with all its data.
func TestDamagedCheckpoint(t *testing.T) {
	disk := vfs.NewMem()
	s := open(t, disk)
	for n := range 200 {
		s.apply(put(fmt.Sprint("key", n), "x"))
	}
	s.saveCheckpoint()
	want := hashKV(t, s.Store)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	const path = "store/db-000001/" + checkpointName
	good := readFile(t, disk, path)
	rnd := rand.New(rand.NewPCG(1, 1))
	for range 50 {
		bad := append([]byte(nil), good...)
		if rnd.IntN(3) == 0 {
			bad = bad[:rnd.IntN(len(bad))]
		} else {
			bad[rnd.IntN(len(bad))] ^= 1 << rnd.IntN(8)
		}
		file, err := disk.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := file.Write(bad); err != nil {
			t.Fatal(err)
		}
		if err := file.Close(); err != nil {
			t.Fatal(err)
		}
		s := open(t, disk)
		got, err := s.Range(&kv.RangeRequest{Span: kv.Prefix(nil)})
		if err != nil || got.Count != 200 || hashKV(t, s.Store) != want || s.unsaved.Load() != 200 {
			t.Fatalf("%d keys, %d changes read, %v", got.Count, s.unsaved.Load(), err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func readFile(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	file, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		t.Fatal(err)
	}
	data := make([]byte, info.Size())
	if _, err := file.ReadAt(data, 0); err != nil {
		t.Fatal(err)
	}
	return data
}
