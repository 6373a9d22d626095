package podlog

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const sample = `2026-01-01T00:00:01.5Z stdout F one
2026-01-01T00:00:02.5Z stderr F two
2026-01-01T00:00:03.5Z stdout P thr
2026-01-01T00:00:03.6Z stdout F ee
2026-01-01T00:00:04.5Z stdout F four
`

func number(n int64) *int64 { return &n }

func write(t *testing.T, path, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(text); err != nil {
		t.Fatal(err)
	}
}

func TestRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "0.log")
	write(t, path, sample)
	for _, tc := range []struct {
		name    string
		options Options
		want    string
	}{
		{"all", Options{}, "one\ntwo\nthree\nfour\n"},
		{"tail", Options{Tail: number(1)}, "four\n"},
		{"tail of more than there is", Options{Tail: number(100)}, "one\ntwo\nthree\nfour\n"},
		{"tail of nothing", Options{Tail: number(0)}, ""},
		{"since", Options{Since: time.Date(2026, 1, 1, 0, 0, 3, 0, time.UTC)}, "three\nfour\n"},
		{"limit", Options{Limit: number(6)}, "one\ntw"},
		{"one stream", Options{Stream: "stderr"}, "two\n"},
		{"timestamps stand before lines, not before parts", Options{Timestamps: true, Tail: number(3)},
			"2026-01-01T00:00:03.500000000Z three\n2026-01-01T00:00:04.500000000Z four\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var b strings.Builder
			if err := Read(t.Context(), path, tc.options, &b, nil); err != nil {
				t.Fatal(err)
			}
			if b.String() != tc.want {
				t.Errorf("got %q, want %q", b.String(), tc.want)
			}
		})
	}
}

func TestTailAcrossBlocks(t *testing.T) {
	path := filepath.Join(t.TempDir(), "0.log")
	var text strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&text, "2026-01-01T00:00:00Z stdout F line %d\n", i)
	}
	write(t, path, text.String())
	var b strings.Builder
	if err := Read(t.Context(), path, Options{Tail: number(2000)}, &b, nil); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(b.String()), "\n")
	if len(lines) != 2000 || lines[0] != "line 3000" {
		t.Errorf("%d lines, the first is %q", len(lines), lines[0])
	}
}

// A following reader sees every line once, even if it is written in pieces, after a rotation, or
// just before the container exits.
func TestFollow(t *testing.T) {
	path := filepath.Join(t.TempDir(), "0.log")
	write(t, path, "2026-01-01T00:00:00Z stdout F begin\n")
	steps := []func(){
		func() { write(t, path, "2026-01-01T00:00:01Z stdout F in pie") },
		func() { write(t, path, "ces\n") },
		func() {
			write(t, path, "2026-01-01T00:00:02Z stdout F old file\n")
			if err := Rotate(path, 1, 2, func() error { return nil }); err != nil {
				t.Error(err)
			}
			write(t, path, "2026-01-01T00:00:03Z stdout F new file\n")
		},
		func() { write(t, path, "2026-01-01T00:00:04Z stdout F last words\n") },
	}
	running := func(context.Context) bool {
		if len(steps) == 0 {
			return false
		}
		steps[0]()
		steps = steps[1:]
		return len(steps) > 0
	}
	var b strings.Builder
	if err := Read(t.Context(), path, Options{Follow: true}, &b, running); err != nil {
		t.Fatal(err)
	}
	if want := "begin\nin pieces\nold file\nnew file\nlast words\n"; b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}

func TestRotateKeepsFew(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "0.log")
	for range 5 {
		write(t, path, "0123456789")
		if err := Rotate(path, 5, 3, func() error { return os.WriteFile(path, nil, 0o600) }); err != nil {
			t.Fatal(err)
		}
	}
	files, err := os.ReadDir(dir)
	if err != nil || len(files) != 3 {
		t.Errorf("%d files, %v; want 3", len(files), err)
	}
	write(t, path, "0123456789")
	if err := Rotate(path, 5, 3, func() error { return io.ErrClosedPipe }); err == nil {
		t.Error("a runtime that does not open the new file was not noticed")
	}
	if text, err := os.ReadFile(path); err != nil || len(text) != 10 {
		t.Errorf("after a failure the log must stay in place: %q, %v", text, err)
	}
}

func FuzzParse(f *testing.F) {
	for line := range strings.Lines(sample) {
		f.Add([]byte(line))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		e, err := parse(line)
		if err == nil && len(e.text) > len(line) {
			t.Errorf("%q grew to %q", line, e.text)
		}
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestTailOfGrowingLog(t *testing.T) {
	path := filepath.Join(t.TempDir(), "0.log")
	write(t, path, sample+"2026-01-01T00:00:05Z stdout F fi")
	got := ""
	err := Read(t.Context(), path, Options{Tail: number(1)}, writerFunc(func(p []byte) (int, error) {
		if got == "" {
			write(t, path, "ve\n")
		}
		got += string(p)
		return len(p), nil
	}), nil)
	if err != nil || got != "four\n" {
		t.Errorf("got %q, %v; want the last line that was complete", got, err)
	}
}

func TestDamagedEntryIsSkipped(t *testing.T) {
	path := filepath.Join(t.TempDir(), "0.log")
	write(t, path, sample+"\x00\x00\n2026-01-01T00:00:05Z stdout F five\n")
	var b strings.Builder
	if err := Read(t.Context(), path, Options{}, &b, nil); err != nil || !strings.HasSuffix(b.String(), "four\nfive\n") {
		t.Errorf("got %q, %v", b.String(), err)
	}
}
