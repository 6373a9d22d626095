package wal

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/raft/v3/raftpb"
)

// model is a log as simple as can be: what a Log must hold.
type model struct {
	hs               [3]uint64 // term, vote, commit
	start, startTerm uint64
	entries          []*raftpb.Entry
}

func (m model) last() uint64 { return m.start + uint64(len(m.entries)) }

// String formats the model as describe formats a Recovered.
func (m model) String() string {
	r := &Recovered{Start: m.start, StartTerm: m.startTerm, Entries: m.entries}
	if m.startTerm > m.hs[0] {
		m.hs[0], m.hs[1] = m.startTerm, 0
	}
	m.hs[2] = max(m.hs[2], m.start)
	if m.hs != [3]uint64{} {
		r.HardState = hardState(m.hs[0], m.hs[1], m.hs[2])
	}
	return describe(r)
}

// step applies one random operation to the log and to the model, and reports whether it must be
// durable now.
func (m *model) step(l *Log, rng *rand.Rand) (synced bool, err error) {
	switch n := rng.IntN(20); {
	case n < 12:
		return false, m.append(l, rng)
	case n < 18:
		return true, l.Sync()
	case n == 18:
		if len(m.entries) == 0 {
			return false, nil
		}
		n := 1 + rng.IntN(len(m.entries))
		m.start, m.startTerm = m.entries[n-1].GetIndex(), m.entries[n-1].GetTerm()
		m.entries = slices.Clone(m.entries[n:])
		return true, l.Trim(m.start, m.startTerm)
	default:
		m.start, m.startTerm = m.last()+uint64(rng.IntN(5)), m.hs[0]
		m.entries = nil
		return true, l.Reset(m.start, m.startTerm)
	}
}

// append adds entries, sometimes those of a new leader in place of old ones.
func (m *model) append(l *Log, rng *rand.Rand) error {
	var hs *raftpb.HardState
	if keep := len(m.entries); rng.IntN(3) == 0 {
		keep -= rng.IntN(min(keep, 5) + 1)
		m.entries = m.entries[:keep:keep]
		m.hs = [3]uint64{m.hs[0] + 1, m.hs[1] + 1, m.hs[2]}
		hs = hardState(m.hs[0], m.hs[1], m.hs[2])
	}
	from := len(m.entries)
	for range 1 + rng.IntN(4) {
		data := fmt.Sprintf("%0*d", rng.IntN(60), rng.IntN(1000))
		m.entries = append(m.entries[:len(m.entries):len(m.entries)], entry(m.last()+1, m.hs[0], data))
	}
	return l.Append(hs, m.entries[from:])
}

// Each disk operation fails once, together with a kill or a power cut that keeps some unsynced
// data. The next Open finds the acknowledged writes, possibly plus the whole write that was in
// progress, and makes them durable.
func TestCrashAtEveryOperation(t *testing.T) {
	const steps = 100
	cfg := Config{Dir: dir, SegmentBytes: 600}
	for n := int32(0); ; n++ {
		rng := rand.New(rand.NewPCG(3, 4)) // the same steps each time
		mem := vfs.NewCrashableMem()
		injector := errorfs.OnIndex(n)
		cfg.FS = errorfs.Wrap(mem, injector)

		var acked, now model
		l, _, err := Open(cfg)
		for i := 0; i < steps && err == nil; i++ {
			if rng.IntN(10) == 0 {
				closing := l
				l, now = nil, acked
				if err = closing.Close(); err == nil {
					l, _, err = Open(cfg)
				}
				continue
			}
			var synced bool
			if synced, err = now.step(l, rng); synced && err == nil {
				acked = now
			}
		}
		if injector.Load() >= 0 {
			if n < 300 {
				t.Errorf("only %d disk operations", n)
			}
			return
		}
		if err != nil && !errors.Is(err, errorfs.ErrInjected) {
			t.Fatalf("operation %d: %v", n, err)
		}
		if err != nil && l != nil {
			if again := l.Sync(); again != err {
				t.Fatalf("operation %d failed with %v, then Sync returned %v", n, err, again)
			}
		}
		for _, survive := range []int{0, 50, 100} {
			clone := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: survive, RNG: rng})
			checkCrashed(t, clone, cfg.SegmentBytes, acked, now)
			if t.Failed() {
				t.Fatalf("operation %d failed (%v), %d%% of the unsynced data survived", n, err, survive)
			}
		}
		// Only the process crashes. All its writes are present, and are durable once the next
		// process has seen them.
		if l != nil {
			must(t, l.Close())
		}
		checkCrashed(t, mem, cfg.SegmentBytes, acked, now)
		if t.Failed() {
			t.Fatalf("operation %d failed (%v), and the process died", n, err)
		}
	}
}

// checkCrashed opens the log after a crash and appends to it. Both the state that Open returned and
// later synced writes survive the next power cut.
func checkCrashed(t *testing.T, mem *vfs.MemFS, segmentBytes int64, acked, pending model) {
	t.Helper()
	afterPowerCut := func() string {
		l, r := mustOpen(t, Config{FS: mem.CrashClone(vfs.CrashCloneCfg{}), Dir: dir, SegmentBytes: segmentBytes})
		must(t, l.Close())
		return describe(r)
	}
	l, r := mustOpen(t, Config{FS: mem, Dir: dir, SegmentBytes: segmentBytes})
	found := describe(r)
	if found != acked.String() && found != pending.String() {
		t.Errorf("found\n%s\nacknowledged was\n%s\nand under way\n%s", found, acked, pending)
	}
	if got := afterPowerCut(); got != found {
		t.Errorf("found\n%s\nand after a power cut\n%s", found, got)
	}
	next := l.current.next
	must(t, l.Append(nil, []*raftpb.Entry{entry(next, 99, "more")}))
	must(t, l.Sync())
	if got, want := afterPowerCut(), fmt.Sprintf("%s %d/99=more", found, next); got != want {
		t.Errorf("after another record and a power cut found\n%s, want\n%s", got, want)
	}
	must(t, l.Close())
}

// files is the content of a log's directory.
type files map[string][]byte

func readFiles(t *testing.T, fs vfs.FS) files {
	t.Helper()
	names, err := fs.List(dir)
	must(t, err)
	all := files{}
	for _, name := range names {
		file, err := fs.Open(fs.PathJoin(dir, name))
		must(t, err)
		all[name], err = io.ReadAll(file)
		must(t, err)
		must(t, file.Close())
	}
	return all
}

// open opens a log in a file system that holds just these files.
func (f files) open(t *testing.T, segmentBytes int64) (*Log, *Recovered, error) {
	t.Helper()
	fs := vfs.NewMem()
	must(t, fs.MkdirAll(dir, 0o700))
	for name, content := range f {
		file, err := fs.Create(fs.PathJoin(dir, name), diskCategory)
		must(t, err)
		_, err = file.Write(slices.Clone(content))
		must(t, err)
		must(t, file.Close())
	}
	return Open(Config{FS: fs, Dir: dir, SegmentBytes: segmentBytes})
}

// with returns the files with another content of one.
func (f files) with(name string, content []byte) files {
	f = maps.Clone(f)
	f[name] = content
	return f
}

// The last write is torn at each byte, or in any combination of its sectors, in a new and in a
// recycled file.
func TestTornTail(t *testing.T) {
	for _, recycled := range []bool{false, true} {
		t.Run(fmt.Sprintf("recycled=%v", recycled), func(t *testing.T) {
			const segmentBytes = 1 << 10
			l, _ := mustOpen(t, Config{FS: vfs.NewMem(), Dir: dir, SegmentBytes: segmentBytes})
			write := func() {
				index := l.current.next
				must(t, l.Append(hardState(1, 1, index-1), []*raftpb.Entry{entry(index, 1, fmt.Sprintf("%050d", index))}))
				must(t, l.Sync())
			}
			if recycled {
				for len(l.segments) < 3 {
					write()
				}
				must(t, l.Trim(l.current.next-1, 1))
				for len(l.segments) < 2 {
					write()
				}
			}
			write()
			before := readFiles(t, l.cfg.FS)
			write()
			after := readFiles(t, l.cfg.FS)
			name := segmentName(l.segments[len(l.segments)-1].number)
			from, to := before[name], after[name]

			check := func(torn []byte) string {
				t.Helper()
				l, r, err := before.with(name, torn).open(t, segmentBytes)
				must(t, err)
				found := describe(r)
				// The remains of the torn record do not affect the next write.
				next := l.current.next
				must(t, l.Append(nil, []*raftpb.Entry{entry(next, 9, "new")}))
				must(t, l.Sync())
				must(t, reopen(t, l, fmt.Sprintf("%s %d/9=new", found, next)).Close())
				return found
			}
			acked, complete := check(from), check(to)
			if acked == complete {
				t.Fatal("the last write changed nothing")
			}
			for cut := range to {
				torn := slices.Concat(to[:cut], from[cut:])
				if found := check(torn); found != acked && (found != complete || !slices.Equal(torn, to)) {
					t.Fatalf("cut at %d: found\n%s, acknowledged was\n%s", cut, found, acked)
				}
			}
			rng := rand.New(rand.NewPCG(5, 6))
			for range 200 {
				torn := slices.Clone(from)
				for i := 0; i < len(torn); i += 8 {
					if rng.IntN(8) > 0 {
						copy(torn[i:i+8], to[i:])
					}
				}
				if found := check(torn); found != acked && (found != complete || !slices.Equal(torn, to)) {
					t.Fatalf("found\n%s, acknowledged was\n%s", found, acked)
				}
			}
		})
	}
}

// The process is killed, and then the sector with the last records is damaged. They were
// acknowledged, so they must not count as a torn tail.
func TestCorruptionOfTheLastRecords(t *testing.T) {
	l, _ := mustOpen(t, Config{FS: vfs.NewMem(), Dir: dir})
	for i := range uint64(3) {
		must(t, l.Append(hardState(1, 1, i), []*raftpb.Entry{entry(i+1, 1, "data")}))
		must(t, l.Sync())
	}
	left := readFiles(t, l.cfg.FS)
	must(t, l.Close())
	name := segmentName(1)
	for from := int64(segmentHeaderBytes); from < l.writer.offset; from += recordAlign {
		damaged := slices.Clone(left[name])
		clear(damaged[from:])
		_, r, err := left.with(name, damaged).open(t, 0)
		var corrupt *CorruptError
		if !errors.As(err, &corrupt) {
			t.Errorf("zeros from byte %d on: found %v, %v", from, r, err)
		}
	}
}

// One byte of the log is damaged after a clean stop. Open fails and names the file, unless the byte
// was unused.
func TestCorruption(t *testing.T) {
	const segmentBytes = 300
	l, _ := mustOpen(t, Config{FS: vfs.NewMem(), Dir: dir, SegmentBytes: segmentBytes})
	for i := range uint64(12) {
		must(t, l.Append(hardState(1, 1, i), []*raftpb.Entry{entry(i+1, 1, "some data")}))
		must(t, l.Sync())
	}
	must(t, l.Close())
	all := readFiles(t, l.cfg.FS)
	opened, r, err := all.open(t, segmentBytes)
	must(t, err)
	must(t, opened.Close())
	want := describe(r)
	refused := 0
	for name, content := range all {
		for i := range content {
			damaged := slices.Clone(content)
			damaged[i] ^= 0x40
			l, r, err := all.with(name, damaged).open(t, segmentBytes)
			var corrupt *CorruptError
			switch {
			case errors.As(err, &corrupt):
				refused++
				if corrupt.File != dir+"/"+name || corrupt.Offset > int64(i) {
					t.Errorf("byte %d of %s is damaged: %v", i, name, err)
				}
			case err != nil:
				t.Errorf("byte %d of %s is damaged: %v", i, name, err)
			default:
				if got := describe(r); got != want {
					t.Errorf("byte %d of %s is damaged: found\n%s, want\n%s", i, name, got, want)
				}
				must(t, l.Close())
			}
		}
	}
	if refused < 500 {
		t.Errorf("only %d damages were refused", refused)
	}

	// A segment in the middle, or the first, is gone.
	for name := range all {
		if name == "LOCK" || name == syncedName || name == segmentName(l.segments[len(l.segments)-1].number) {
			continue
		}
		without := maps.Clone(all)
		delete(without, name)
		_, _, err := without.open(t, segmentBytes)
		var corrupt *CorruptError
		if !errors.As(err, &corrupt) {
			t.Errorf("without %s: %v", name, err)
		}
	}
}

// After a power cut, the file with the synced position may be empty. A later record still
// distinguishes damage from a torn tail.
func TestCorruptionAfterPowerCut(t *testing.T) {
	l, _ := mustOpen(t, Config{FS: vfs.NewMem(), Dir: dir})
	first := l.writer.offset
	for i := range uint64(2) {
		must(t, l.Append(hardState(1, 1, i), []*raftpb.Entry{entry(i+1, 1, "data")}))
		must(t, l.Sync())
	}
	left := readFiles(t, l.cfg.FS).with(syncedName, nil)
	must(t, l.Close())
	left[segmentName(1)][first+recordHeaderBytes] ^= 0x40
	_, r, err := left.open(t, 0)
	if corrupt, ok := errors.AsType[*CorruptError](err); !ok || corrupt.Offset != first {
		t.Errorf("found %v, %v", r, err)
	}
}
