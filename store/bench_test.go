package store

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
)

const benchKeys = 100_000

func podName(i int) []byte {
	return fmt.Appendf(nil, "/registry/pods/namespace-%03d/pod-%07d", i%100, i)
}

// filled is a store on disk with many keys of 256 bytes, each written twice.
func filled(b *testing.B, c Config) *fixture {
	b.Helper()
	c.FS, c.Dir = vfs.Default, b.TempDir()
	s, err := Open(c)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := s.Close(); err != nil {
			b.Error(err)
		}
	})
	f := &fixture{s, b}
	value := make([]byte, 256)
	for range 2 {
		for i := 0; i < benchKeys; i += 1000 {
			ops := make([]kv.Op, 1000)
			for j := range ops {
				ops[j].Put = &kv.PutRequest{Key: podName(i + j), Value: value}
			}
			f.apply(txn(ops...))
		}
	}
	return f
}

// BenchmarkApply applies entries of 64 puts, as a busy leader makes them; the time is for one put.
func BenchmarkApply(b *testing.B) {
	s := filled(b, Config{})
	value := make([]byte, 256)
	const batch = 64
	entry := make([][]byte, batch)
	b.ReportAllocs()
	b.ResetTimer()
	for n := 0; n < b.N; n += batch {
		for i := range entry {
			c := command.Command{Txn: &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: podName((n + i) * 7919 % benchKeys), Value: value}}}}}
			entry[i] = c.Append(entry[i][:0])
		}
		if _, err := s.Apply(s.Applied()+1, entry); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkRange(b *testing.B) {
	for _, cache := range []int64{0, -1} {
		s := filled(b, Config{CacheBytes: cache})
		name := map[int64]string{0: "cached", -1: "from disk"}[cache]
		run := func(what string, request func(n int) kv.RangeRequest) {
			b.Run(name+"/"+what, func(b *testing.B) {
				b.ReportAllocs()
				for n := 0; b.Loop(); n++ {
					q := request(n)
					if _, err := s.Range(&q); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
		run("get", func(n int) kv.RangeRequest {
			return kv.RangeRequest{Span: kv.Span{Key: podName(n * 7919 % benchKeys)}}
		})
		run("page of 500", func(n int) kv.RangeRequest {
			return kv.RangeRequest{Span: kv.Span{Key: podName(n * 7919 % benchKeys), End: []byte("/registry/pods0")}, Limit: 500}
		})
		if cache < 0 {
			continue
		}
		run("count", func(int) kv.RangeRequest {
			return kv.RangeRequest{Span: kv.Prefix([]byte("/registry/pods/namespace-05")), CountOnly: true}
		})
		old := s.Revision()
		s.apply(put("/registry/pods/namespace-050/new", "x"))
		run("count at an old revision", func(int) kv.RangeRequest {
			return kv.RangeRequest{Span: kv.Prefix([]byte("/registry/pods/namespace-05")), CountOnly: true, Revision: old}
		})
	}
}

// BenchmarkWatch measures the cost that watchers of one range add to a put, with none and with a
// thousand.
func BenchmarkWatch(b *testing.B) {
	for _, n := range []int{0, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := open(b, vfs.NewMem())
			watchers := make([]*Watcher, n)
			for i := range watchers {
				var err error
				if watchers[i], err = s.Watch(kv.WatchRequest{Span: kv.Prefix([]byte("k")), PrevKV: true}, nil); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportAllocs()
			for b.Loop() {
				s.apply(put("key", "value"))
				for _, w := range watchers {
					if _, _, err := w.Poll(); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}

func BenchmarkOpen(b *testing.B) {
	s := filled(b, Config{})
	dir := s.dir
	if err := s.Close(); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		again, err := Open(Config{Dir: dir})
		if err != nil {
			b.Fatal(err)
		}
		if err := again.Close(); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkRestore replaces the state of a store by that of another one.
func BenchmarkRestore(b *testing.B) {
	snapshot, err := filled(b, Config{}).Snapshot()
	if err != nil {
		b.Fatal(err)
	}
	defer snapshot.Close()
	var stream bytes.Buffer
	if _, err := snapshot.WriteTo(&stream); err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(stream.Len()))
	s, err := Open(Config{Dir: b.TempDir()})
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if err := s.Restore(bytes.NewReader(stream.Bytes())); err != nil {
			b.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		b.Fatal(err)
	}
}
