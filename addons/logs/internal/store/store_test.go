package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T) *Store {
	s, err := Open(Config{Dir: t.TempDir(), MaxBytes: 1 << 30, MaxAge: 24 * time.Hour, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

func collectInto(lines *[]Line) func(Line) error {
	return func(l Line) error {
		*lines = append(*lines, l)
		return nil
	}
}

func sameLine(a, b Line) bool {
	return a.Pod == b.Pod && a.Time == b.Time && a.Stderr == b.Stderr && a.Position == b.Position && bytes.Equal(a.Text, b.Text)
}

// Streams overlap, arrive late and share timestamps. Searches must equal filtering and sorting.
func TestSearchEqualsModel(t *testing.T) {
	s, random, base := open(t), rand.New(rand.NewPCG(1, 2)), time.Now().Add(-time.Hour)
	var model []Line
	for range 60 {
		run := Run{Stream: &Stream{Pod: fmt.Sprint(random.IntN(4))}}
		at := base.Add(time.Duration(random.IntN(100)) * time.Second)
		for range random.IntN(200) {
			at = at.Add(time.Duration(random.IntN(3)) * 100 * time.Millisecond)
			text := fmt.Sprintf("word%d \xff%s", random.IntN(500), strings.Repeat("x", random.IntN(1<<random.IntN(14))))
			e := Entry{Nanos(at), random.IntN(2) == 0, []byte(text[:random.IntN(len(text))])}
			run.Entries = append(run.Entries, e)
			model = append(model, Line{run.Stream, e, s.End() + uint64(len(run.Entries)), false})
		}
		must(t, s.Append([]Run{run}, nil))
	}
	for i := range 40 {
		word, pod := fmt.Appendf(nil, "word%d", random.IntN(500))[:random.IntN(6)], fmt.Sprint(random.IntN(4))
		since := base.Add(time.Duration(random.IntN(60)) * time.Second)
		until := since.Add(time.Duration(random.IntN(90)) * time.Second)
		after, upTo := model[random.IntN(len(model))].Position, model[random.IntN(len(model))].Position
		selection := Selection{
			Since: since, Until: until, Contains: [][]byte{word},
			Stream: func(s *Stream) (time.Time, bool) { return time.Time{}, s.Pod != pod },
			Text:   func(text []byte, _ time.Time) bool { return bytes.Contains(text, word) },
		}
		want := slices.DeleteFunc(slices.Clone(model), func(l Line) bool {
			return l.Pod == pod || l.Time < Nanos(since) || l.Time >= Nanos(until) || l.Position > upTo || !bytes.Contains(l.Text, word)
		})
		var scanned, found []Line
		must(t, s.Scan(t.Context(), selection, after, upTo, collectInto(&scanned)))
		if !slices.EqualFunc(scanned, slices.DeleteFunc(slices.Clone(want), func(l Line) bool { return l.Position <= after }), sameLine) {
			t.Fatalf("scan %d differs", i)
		}
		// Search takes only positions that End has returned, which are those of whole runs.
		want = slices.DeleteFunc(slices.Clone(model), func(l Line) bool {
			return l.Pod == pod || l.Time < Nanos(since) || l.Time >= Nanos(until) || !bytes.Contains(l.Text, word)
		})
		slices.SortStableFunc(want, func(a, b Line) int { return cmp.Compare(a.Time, b.Time) })
		if i%2 == 0 {
			slices.Reverse(want)
		}
		must(t, s.Search(t.Context(), selection, s.End(), i%2 == 0, collectInto(&found)))
		if !slices.EqualFunc(found, want, sameLine) {
			t.Fatalf("search %d differs: %d lines, want %d", i, len(found), len(want))
		}
	}
	if held := s.held.Load(); held != 0 {
		t.Errorf("%d bytes are still counted as held", held)
	}
}

func TestRareTextReadsFewChunks(t *testing.T) {
	s, random := open(t), rand.New(rand.NewPCG(1, 2))
	run := Run{Stream: &Stream{}}
	for i := range 30_000 {
		run.Entries = append(run.Entries, Entry{Time: Nanos(time.Now()), Text: fmt.Appendf(nil, "GET /items/%d request=%016x", i, random.Uint64())})
	}
	run.Entries[20_000].Text = []byte("a \x1b[1;31mDEADLOCK\x1b[m was detected")
	must(t, s.Append([]Run{run}, nil))
	read := 0
	var found []Line
	must(t, s.Search(t.Context(), Selection{Contains: [][]byte{[]byte("eadlock was")}, Text: func(text []byte, _ time.Time) bool {
		read++
		return bytes.Contains(text, []byte("DEADLOCK"))
	}}, s.End(), false, collectInto(&found)))
	if len(found) != 1 || read > 5000 {
		t.Errorf("found %d lines among %d read", len(found), read)
	}
}

func TestTrim(t *testing.T) {
	s, random, now := open(t), rand.NewChaCha8([32]byte{}), time.Now()
	start := s.End()
	must(t, s.Append([]Run{{&Stream{}, []Entry{{Time: Nanos(now.AddDate(1, 0, 0))}}}}, nil))
	for minutes := 200; minutes > 0; minutes-- {
		text := make([]byte, 64<<10)
		_, _ = random.Read(text)
		must(t, s.Append([]Run{{&Stream{}, []Entry{{Time: Nanos(now.Add(-time.Duration(minutes) * time.Minute)), Text: text}}}}, nil))
	}
	must(t, s.db.Flush())
	trim := func() (size int64, kept []Line) {
		size, err := s.Trim(t.Context(), now)
		must(t, err)
		must(t, s.Scan(t.Context(), Selection{}, start, s.End(), collectInto(&kept)))
		if kept[len(kept)-1].Position != s.End() {
			t.Error("the newest line is gone")
		}
		return size, kept
	}
	if _, kept := trim(); len(kept) != 201 {
		t.Errorf("%d lines are left within the limits", len(kept))
	}
	s.MaxBytes = 4 << 20
	if size, kept := trim(); size > s.MaxBytes || len(kept) < 20 || len(kept) > 64 {
		t.Errorf("%d lines in %d bytes are left", len(kept), size)
	}
	s.db.TestOnlyWaitForCleaning()
	var onDisk int64
	must(t, filepath.Walk(s.Dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && strings.HasSuffix(path, ".sst") {
			onDisk += info.Size()
		}
		return nil
	}))
	if onDisk > 2*s.MaxBytes {
		t.Errorf("the tables still have %d bytes", onDisk)
	}
	s.MaxAge = 10*time.Minute + 50*time.Second
	if size, _ := trim(); size > 13*(96<<10) {
		t.Errorf("ten lines take %d bytes", size)
	}
}

func TestFullDiskStoresNeitherLinesNorTheirCursor(t *testing.T) {
	s := open(t)
	s.MinFreeBytes = math.MaxInt64
	end := s.End()
	err := s.Append([]Run{{&Stream{}, []Entry{{}}}}, map[string][]byte{"a": {1}})
	if cursors, _ := s.Cursors("a"); !errors.Is(err, ErrDiskFull) || len(cursors) > 0 || s.End() != end {
		t.Errorf("got %v and the cursors %v", err, cursors)
	}
}

func TestExpensiveSearchesAreStopped(t *testing.T) {
	s, now := open(t), Nanos(time.Now())
	// The first line of each chunk precedes the second of all, so that all are needed at once.
	for range maxHeldBytes>>20 + 1 {
		must(t, s.Append([]Run{{&Stream{}, []Entry{{Time: now}, {Time: now + 1, Text: make([]byte, 1<<20)}}}}, nil))
	}
	ignore := func(Line) error { return nil }
	if err := s.Search(t.Context(), Selection{}, s.End(), false, ignore); !errors.Is(err, errTooMuchMemory) || s.held.Load() != 0 {
		t.Errorf("got %v, and %d bytes are held", err, s.held.Load())
	}
	if err := s.Search(t.Context(), Selection{MaxWork: time.Nanosecond}, s.End(), false, ignore); !strings.Contains(fmt.Sprint(err), "shorten its time range") {
		t.Errorf("got %v", err)
	}
}

func FuzzChunk(f *testing.F) {
	for c := range (Run{&Stream{}, []Entry{{1, true, []byte("text")}}}).chunks() {
		f.Add(c.data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, lines, err := splitChunk(data); err == nil {
			if entries, _ := appendEntries(nil, lines); 2*len(entries) > len(lines) {
				t.Errorf("%d entries in %d bytes", len(entries), len(lines))
			}
		}
	})
}
