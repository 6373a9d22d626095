package wal

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
)

func benchEntries(n int) []*raftpb.Entry {
	data := strings.Repeat("x", 300)
	entries := make([]*raftpb.Entry, n)
	for i := range entries {
		entries[i] = entry(0, 1, data)
	}
	return entries
}

// appendNext appends the entries behind the last one.
func appendNext(b *testing.B, l *Log, entries []*raftpb.Entry) {
	for i, e := range entries {
		*e.Index = l.current.next + uint64(i)
	}
	if err := l.Append(nil, entries); err != nil {
		b.Fatal(err)
	}
}

// discardFile takes no time.
type discardFile struct{ vfs.File }

func (discardFile) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }
func (discardFile) SyncData() error                        { return nil }

// BenchmarkSync appends and syncs batches: without a disk for the CPU time and the allocations,
// with one for the latency.
func BenchmarkSync(b *testing.B) {
	for _, on := range []string{"nothing", "disk"} {
		for _, batch := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/entries=%d", on, batch), func(b *testing.B) {
				l, _, err := Open(Config{Dir: b.TempDir()})
				if err != nil {
					b.Fatal(err)
				}
				if on == "nothing" {
					l.cfg.SegmentBytes = 1 << 62
					l.writer.file = discardFile{l.writer.file}
				}
				entries := benchEntries(batch)
				b.ReportAllocs()
				for b.Loop() {
					appendNext(b, l, entries)
					if err := l.Sync(); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*batch), "ns/entry")
				if err := l.Close(); err != nil {
					b.Fatal(err)
				}
			})
		}
	}
}

// BenchmarkOpen reads a log of 100,000 entries of 300 bytes, written 10 at a time.
func BenchmarkOpen(b *testing.B) {
	cfg := Config{FS: vfs.NewMem(), Dir: dir}
	l, _, err := Open(cfg)
	if err != nil {
		b.Fatal(err)
	}
	entries := benchEntries(10)
	for range 10_000 {
		appendNext(b, l, entries)
		if err := l.Sync(); err != nil {
			b.Fatal(err)
		}
	}
	if err := l.Close(); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		l, r, err := Open(cfg)
		if err != nil || len(r.Entries) != 100_000 {
			b.Fatal(len(r.Entries), err)
		}
		if err := l.Close(); err != nil {
			b.Fatal(err)
		}
	}
}
