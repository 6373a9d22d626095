package wal

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"
)

const dir = "member/wal"

func entry(index, term uint64, data string) *raftpb.Entry {
	e := &raftpb.Entry{Index: &index, Term: &term, Type: raftpb.EntryNormal.Enum()}
	if data != "" {
		e.Data = []byte(data)
	}
	return e
}

func hardState(term, vote, commit uint64) *raftpb.HardState {
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

// describe is a log's content on one line.
func describe(r *Recovered) string {
	var b bytes.Buffer
	if hs := r.HardState; hs != nil {
		fmt.Fprintf(&b, "term %d vote %d commit %d ", hs.GetTerm(), hs.GetVote(), hs.GetCommit())
	}
	fmt.Fprintf(&b, "start %d/%d:", r.Start, r.StartTerm)
	for _, e := range r.Entries {
		fmt.Fprintf(&b, " %d/%d=%s", e.GetIndex(), e.GetTerm(), e.GetData())
		if t := e.GetType(); t != raftpb.EntryNormal {
			fmt.Fprintf(&b, "(%v)", t)
		}
	}
	return b.String()
}

func mustOpen(t *testing.T, cfg Config) (*Log, *Recovered) {
	t.Helper()
	l, r, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return l, r
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// reopen closes the log and checks what the next Open finds.
func reopen(t *testing.T, l *Log, want string) *Log {
	t.Helper()
	must(t, l.Close())
	l, r := mustOpen(t, Config{FS: l.cfg.FS, Dir: l.cfg.Dir, SegmentBytes: l.cfg.SegmentBytes})
	if got := describe(r); got != want {
		t.Fatalf("the log holds\n%s, want\n%s", got, want)
	}
	return l
}

func TestReopen(t *testing.T) {
	l, r := mustOpen(t, Config{FS: vfs.NewMem(), Dir: dir})
	if got := describe(r); got != "start 0/0:" {
		t.Fatalf("a new log holds %s", got)
	}
	conf := entry(3, 1, "c")
	conf.Type = raftpb.EntryConfChangeV2.Enum()
	must(t, l.Append(hardState(1, 2, 0), []*raftpb.Entry{entry(1, 1, ""), entry(2, 1, "b")}))
	must(t, l.Append(nil, []*raftpb.Entry{conf}))
	must(t, l.Sync())
	l = reopen(t, l, "term 1 vote 2 commit 0 start 0/0: 1/1= 2/1=b 3/1=c(EntryConfChangeV2)")

	// Unsynced writes are lost.
	must(t, l.Append(hardState(9, 9, 3), []*raftpb.Entry{entry(4, 9, "x")}))
	l = reopen(t, l, "term 1 vote 2 commit 0 start 0/0: 1/1= 2/1=b 3/1=c(EntryConfChangeV2)")

	// A new leader's entries replace the old suffix.
	must(t, l.Append(hardState(2, 0, 1), []*raftpb.Entry{entry(2, 2, "B")}))
	must(t, l.Sync())
	l = reopen(t, l, "term 2 vote 0 commit 1 start 0/0: 1/1= 2/2=B")

	must(t, l.Append(nil, []*raftpb.Entry{entry(3, 2, "C"), entry(4, 2, "D")}))
	must(t, l.Trim(3, 2))
	l = reopen(t, l, "term 2 vote 0 commit 3 start 3/2: 4/2=D")

	must(t, l.Reset(100, 7))
	l = reopen(t, l, "term 7 vote 0 commit 100 start 100/7:")
	must(t, l.Append(hardState(7, 1, 101), []*raftpb.Entry{entry(101, 7, "z")}))
	must(t, l.Sync())
	must(t, reopen(t, l, "term 7 vote 1 commit 101 start 100/7: 101/7=z").Close())
}

// All staged records are written with one write and one fdatasync, which is then recorded. Without
// staged records there is no I/O.
func TestSyncCost(t *testing.T) {
	var ops []errorfs.OpKind
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		ops = append(ops, op.Kind)
		return nil
	}))
	l, _ := mustOpen(t, Config{FS: fs, Dir: dir})
	for range 3 {
		ops = nil
		for range 100 {
			next := l.current.next
			must(t, l.Append(hardState(1, 1, next-1), []*raftpb.Entry{entry(next, 1, "a"), entry(next+1, 1, "b")}))
		}
		must(t, l.Sync())
		must(t, l.Sync())
		if want := []errorfs.OpKind{errorfs.OpFileWriteAt, errorfs.OpFileSyncData, errorfs.OpFileWriteAt}; !slices.Equal(ops, want) {
			t.Errorf("the disk operations were %v, want %v", ops, want)
		}
	}
	must(t, l.Close())
}

// Zeros come with small records only, so that the disk does not write what is large twice.
func TestGrowth(t *testing.T) {
	fs := vfs.NewMem()
	l, _ := mustOpen(t, Config{FS: fs, Dir: dir})
	large := strings.Repeat("x", 100_000)
	size := func() int64 {
		info, err := fs.Stat(fs.PathJoin(dir, segmentName(1)))
		must(t, err)
		return info.Size()
	}
	index := uint64(1)
	write := func(data string) {
		must(t, l.Append(nil, []*raftpb.Entry{entry(index, 1, data)}))
		must(t, l.Sync())
		index++
	}
	for range 3 {
		write(large)
	}
	if got := size(); got < 300_000 || got > 301_000 {
		t.Errorf("300 kB of entries take %d bytes", got)
	}
	write("small")
	if got := size(); got != 2*growBytes {
		t.Errorf("after a small record the file has %d bytes, not %d", got, 2*growBytes)
	}
	write("small")
	want := fmt.Sprintf("start 0/0: 1/1=%s 2/1=%s 3/1=%s 4/1=small 5/1=small", large, large, large)
	must(t, reopen(t, l, want).Close())
}

func TestAppendRefuses(t *testing.T) {
	l, _ := mustOpen(t, Config{FS: vfs.NewMem(), Dir: dir})
	must(t, l.Append(hardState(1, 1, 0), []*raftpb.Entry{entry(1, 1, "a"), entry(2, 1, "b"), entry(3, 1, "c")}))
	must(t, l.Trim(2, 1))
	refused := func(err error, want string) {
		t.Helper()
		if err == nil || err.Error() != want {
			t.Errorf("error %v, want %q", err, want)
		}
	}
	for want, entries := range map[string][]*raftpb.Entry{
		"entry 5 leaves a gap after entry 3":           {entry(5, 1, "")},
		"entry 6 follows entry 4":                      {entry(4, 1, ""), entry(6, 1, "")},
		"entry 4 follows entry 4":                      {entry(4, 1, ""), entry(4, 1, "")},
		"entry 2 is not after the start of the log, 2": {entry(2, 1, "")},
	} {
		refused(l.Append(hardState(9, 9, 0), entries), "append to write-ahead log: "+want)
	}
	refused(l.Trim(4, 1), "trim write-ahead log: entry 4 is not in the log, which holds 3 to 3")
	// Neither the hard state nor the first entry of a refused call is stored.
	must(t, l.Sync())
	l = reopen(t, l, "term 1 vote 1 commit 2 start 2/1: 3/1=c")

	must(t, l.Trim(1, 1)) // an older snapshot: nothing to do
	must(t, l.Append(hardState(1, 1, 3), nil))
	refused(l.Reset(2, 1), "reset write-ahead log to entry 2: entries up to 3 are committed")
	must(t, l.Sync())
	l = reopen(t, l, "term 1 vote 1 commit 3 start 2/1: 3/1=c")
	must(t, l.Close())
	if err := l.Append(nil, nil); !errors.Is(err, ErrClosed) {
		t.Errorf("append after close: %v", err)
	}
	must(t, l.Close())
}

func TestLocked(t *testing.T) {
	cfg := Config{FS: vfs.NewMem(), Dir: dir}
	l, _ := mustOpen(t, cfg)
	if _, _, err := Open(cfg); err == nil {
		t.Fatal("a log was opened twice")
	}
	must(t, l.Close())
	l, _ = mustOpen(t, cfg)
	must(t, l.Close())
}

// Trimmed files become new segments, and the directory stays small.
func TestRecycle(t *testing.T) {
	fs := vfs.NewMem()
	l, _ := mustOpen(t, Config{FS: fs, Dir: dir, SegmentBytes: 4 << 10})
	created := map[string]bool{}
	for i := range uint64(500) {
		must(t, l.Append(nil, []*raftpb.Entry{entry(i+1, 1, strings.Repeat("x", 200))}))
		must(t, l.Sync())
		if i%50 == 49 {
			must(t, l.Trim(i+1-10, 1))
		}
		names, err := fs.List(dir)
		must(t, err)
		if len(names) > 2+50/15+maxSpares {
			t.Fatalf("after entry %d the directory holds %q", i+1, names)
		}
		for _, name := range names {
			if strings.HasSuffix(name, spareSuffix) {
				created[name] = true
			}
		}
	}
	if number := l.segments[len(l.segments)-1].number; number < 25 || len(created) < 10 {
		t.Errorf("%d segments, %d spare files: the test is too short", number, len(created))
	}

	// A record that needs more than a segment gets one, which is not kept.
	must(t, l.Append(nil, []*raftpb.Entry{entry(501, 1, strings.Repeat("y", 20<<10))}))
	must(t, l.Sync())
	must(t, l.Append(nil, []*raftpb.Entry{entry(502, 1, "z")}))
	must(t, l.Sync())
	must(t, l.Trim(501, 1))
	names, err := fs.List(dir)
	must(t, err)
	for _, name := range names {
		if info, err := fs.Stat(fs.PathJoin(dir, name)); err != nil || info.Size() > 8<<10 {
			t.Errorf("%s is still there, %v", name, err)
		}
	}
	must(t, reopen(t, l, "term 1 vote 0 commit 501 start 501/1: 502/1=z").Close())
}

// Wherever the log is trimmed, even at a segment's second-to-last entry, the later entries remain.
func TestTrimOneByOne(t *testing.T) {
	const last = 12
	l, _ := mustOpen(t, Config{FS: vfs.NewMem(), Dir: dir, SegmentBytes: 300})
	for i := range uint64(last) {
		must(t, l.Append(nil, []*raftpb.Entry{entry(i+1, 1, "data")}))
		must(t, l.Sync())
	}
	for index := uint64(1); index <= last; index++ {
		must(t, l.Trim(index, 1))
		want := fmt.Sprintf("term 1 vote 0 commit %d start %d/1:", index, index)
		for rest := index + 1; rest <= last; rest++ {
			want += fmt.Sprintf(" %d/1=data", rest)
		}
		l = reopen(t, l, want)
	}
	must(t, l.Close())
}

// A crash may undo the release of some segments and not of others.
func TestLeftoverSegment(t *testing.T) {
	const segmentBytes = 300
	l, _ := mustOpen(t, Config{FS: vfs.NewMem(), Dir: dir, SegmentBytes: segmentBytes})
	for i := range uint64(30) {
		must(t, l.Append(nil, []*raftpb.Entry{entry(i+1, 1, "some data")}))
		must(t, l.Sync())
	}
	before := readFiles(t, l.cfg.FS)
	must(t, l.Trim(30, 1))
	must(t, l.Close())
	l, _, err := readFiles(t, l.cfg.FS).with(segmentName(1), before[segmentName(1)]).open(t, segmentBytes)
	must(t, err)
	if _, err := l.cfg.FS.Stat(dir + "/" + segmentName(1)); err == nil {
		t.Error("the leftover is still there")
	}
	must(t, reopen(t, l, "term 1 vote 0 commit 30 start 30/1:").Close())
}

// Trim runs concurrently with Append and Sync, here on a real disk.
func TestConcurrentTrim(t *testing.T) {
	l, _ := mustOpen(t, Config{Dir: t.TempDir() + "/member/wal", SegmentBytes: 4 << 10, Registerer: prometheus.NewRegistry()})
	synced := make(chan uint64, 1)
	var trims errgroup.Group
	trims.Go(func() error {
		for index := range synced {
			if err := l.Trim(index, 1); err != nil {
				return err
			}
		}
		return nil
	})
	for i := range uint64(40) {
		must(t, l.Append(nil, []*raftpb.Entry{entry(i+1, 1, strings.Repeat("x", 500))}))
		must(t, l.Sync())
		select {
		case synced <- i: // all but the last entry
		default: // two Trims are not done yet
		}
	}
	close(synced)
	must(t, trims.Wait())
	must(t, l.Trim(39, 1))
	must(t, reopen(t, l, "term 1 vote 0 commit 39 start 39/1: 40/1="+strings.Repeat("x", 500)).Close())
}

// A sector that the disk cannot read any more is damage like any other: the member can be repaired.
func TestUnreadable(t *testing.T) {
	fs := vfs.NewMem()
	l, _ := mustOpen(t, Config{FS: fs, Dir: dir})
	must(t, l.Append(nil, []*raftpb.Entry{entry(1, 1, "a")}))
	must(t, errors.Join(l.Sync(), l.Close()))
	for _, name := range []string{segmentName(1), syncedName} {
		broken := errorfs.Wrap(fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.HasSuffix(op.Path, name) && (op.Kind == errorfs.OpFileRead || op.Kind == errorfs.OpFileReadAt) {
				return syscall.EIO
			}
			return nil
		}))
		var corrupt *CorruptError
		if _, _, err := Open(Config{FS: broken, Dir: dir}); !errors.As(err, &corrupt) || !strings.HasSuffix(corrupt.File, name) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
