package store

import (
	"bytes"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
)

// While entries are applied and compacted, every reader sees whole transactions, and every watcher
// sees all of them. Each transaction writes the same value to all keys, some of which it deletes
// and creates again.
func TestReadersSeeWholeTransactions(t *testing.T) {
	const entries, keys = 500, 200
	s, err := Open(Config{FS: vfs.NewMem(), Dir: "store", CacheBytes: 4096, EventBytes: 20_000})
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{s, t}
	name := func(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }
	first := make([]kv.Op, keys)
	for i := range first {
		first[i].Put = &kv.PutRequest{Key: name(i), Value: []byte("0")}
	}
	f.apply(txn(first...))

	var wg sync.WaitGroup
	done := make(chan struct{})
	all := kv.Prefix([]byte("k"))
	read := func(rev func() kv.Revision) {
		for {
			select {
			case <-done:
				return
			default:
			}
			got, err := s.Range(&kv.RangeRequest{Span: all, Revision: rev()})
			if errors.Is(err, kv.ErrCompacted) {
				continue
			}
			if err != nil || got.Count != keys || len(got.KVs) != keys {
				t.Errorf("%d of %d keys, error %v", len(got.KVs), got.Count, err)
				return
			}
			for _, k := range got.KVs[:10] {
				if !bytes.Equal(k.Value, got.KVs[0].Value) {
					t.Errorf("%s is %s, %s is %s", k.Key, k.Value, got.KVs[0].Key, got.KVs[0].Value)
					return
				}
			}
		}
	}
	wg.Go(func() { read(func() kv.Revision { return 0 }) })
	wg.Go(func() { read(func() kv.Revision { return max(2, s.Revision()-20) }) })
	for i := range 3 {
		w, err := s.Watch(kv.WatchRequest{Span: kv.Span{Key: name(i)}, PrevKV: i == 1}, nil)
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			defer w.Close()
			for want := 1; want < entries; {
				got, err := w.Next(t.Context())
				if errors.Is(err, kv.ErrCompacted) {
					return // it was too slow for the compactions
				}
				if err != nil {
					t.Error(err)
					return
				}
				for _, e := range got.Events {
					if e.Type == kv.EventDelete {
						continue
					}
					if string(e.KV.Value) != fmt.Sprint(want) {
						t.Errorf("key %d: saw %s, want %d", i, e.KV.Value, want)
						return
					}
					want++
				}
			}
		})
	}
	for n := 1; n < entries; n++ {
		var ops []kv.Op
		for i := range 10 {
			ops = append(ops, kv.Op{Put: &kv.PutRequest{Key: name(i), Value: fmt.Append(nil, n)}})
		}
		// The last key is created and deleted within the transaction: the tree's nodes change, but
		// the count does not.
		last := name(keys - 1 - n%50)
		ops = append(ops,
			kv.Op{Delete: &kv.DeleteRequest{Span: kv.Span{Key: last}}},
			kv.Op{Put: &kv.PutRequest{Key: last, Value: []byte("0")}})
		f.apply(txn(ops...))
		if n%100 == 0 {
			f.apply(compact(s.Revision() - 10))
		}
	}
	close(done)
	wg.Wait()
	if err := errors.Join(s.Err(), s.Close()); err != nil {
		t.Error(err)
	}
}

// A reader that is overtaken by a compaction gets either all keys at its revision or ErrCompacted.
func TestCompactionOvertakesReaders(t *testing.T) {
	const rounds, keys = 30, 500
	s, err := Open(Config{FS: vfs.NewMem(), Dir: "store", CacheBytes: -1}) // reading is slow
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{s, t}
	write := func(n int) {
		var ops []kv.Op
		for i := range keys {
			ops = append(ops, kv.Op{Put: &kv.PutRequest{Key: fmt.Appendf(nil, "k%03d", i), Value: fmt.Append(nil, n)}})
		}
		f.apply(txn(ops...))
	}
	write(0)
	f.apply(compact(s.Revision()))

	var wg sync.WaitGroup
	done := make(chan struct{})
	for range 2 {
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				got, err := s.Range(&kv.RangeRequest{Span: kv.Prefix([]byte("k")), Revision: s.CompactRevision()})
				if errors.Is(err, kv.ErrCompacted) {
					continue
				}
				if err != nil || len(got.KVs) != keys || !bytes.Equal(got.KVs[0].Value, got.KVs[keys-1].Value) {
					t.Errorf("read half a state, error %v", err)
					return
				}
			}
		})
	}
	for n := 1; n < rounds; n++ {
		write(n)
		f.apply(compact(s.Revision()))
		s.sweeper.wait(t.Context())
	}
	close(done)
	wg.Wait()
	if err := errors.Join(s.Err(), s.Close()); err != nil {
		t.Error(err)
	}
}
