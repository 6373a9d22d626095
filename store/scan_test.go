package store

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/cache"
)

// A scan returns the state at its start, even if that is deleted and swept from the disk before it
// is read.
func TestScanOutlivesCompaction(t *testing.T) {
	f := open(t, vfs.NewMem())
	f.cache = cache.New(0)
	const keys = 5
	for i := range keys {
		f.apply(put(fmt.Sprint(i), strings.Repeat(fmt.Sprint(i), partBytes/2)))
	}
	scans := map[*Scan]*kv.RangeResponse{}
	for _, request := range []*kv.RangeRequest{
		{Span: everything},
		{Span: everything, Limit: 3, SortTarget: kv.SortByMod, SortOrder: kv.SortDescend},
		{Span: everything, KeysOnly: true, Revision: 3},
		{Span: everything, CountOnly: true},
	} {
		scan, err := f.Scan(request)
		if err != nil {
			t.Fatal(err)
		}
		defer scan.Close()
		if scans[scan], err = f.Range(request); err != nil {
			t.Fatal(err)
		}
	}
	for i := range keys {
		f.apply(remove(fmt.Sprint(i)))
	}
	f.apply(compact(f.Revision()))
	if err := f.Reclaim(t.Context()); err != nil {
		t.Fatal(err)
	}
	for scan, want := range scans {
		got, announced := scan.Summary, 0
		for _, size := range scan.Sizes() {
			announced += size
		}
		for {
			part, err := scan.Next(nil)
			if err != nil || len(part) > 2 {
				t.Fatalf("a part of %d keys: %v", len(part), err)
			}
			if len(part) == 0 {
				break
			}
			got.KVs = append(got.KVs, part...)
		}
		for _, found := range got.KVs {
			announced -= len(found.Value)
		}
		if announced != 0 || !reflect.DeepEqual(&got, want) {
			t.Errorf("%d keys are not the %d of Range; %d bytes more were announced", len(got.KVs), len(want.KVs), announced)
		}
	}
	if _, err := f.Scan(&kv.RangeRequest{Span: everything, Revision: 3}); !errors.Is(err, kv.ErrCompacted) {
		t.Errorf("a scan below the floor: %v", err)
	}
}

func TestLongScanEvictsNothing(t *testing.T) {
	s, err := Open(Config{FS: vfs.NewMem(), Dir: "store", CacheBytes: 10_000})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	f := &fixture{s, t}
	for i := 2 * longScan; i > 0; i-- {
		f.apply(put(fmt.Sprint(i), fmt.Sprint("value ", i)))
	}
	if _, err := s.Range(&kv.RangeRequest{Span: kv.Span{Key: []byte("1")}}); err != nil {
		t.Fatal(err)
	}
	scan, err := s.Scan(&kv.RangeRequest{Span: everything})
	if err != nil {
		t.Fatal(err)
	}
	defer scan.Close()
	kvs, err := scan.Next(nil)
	if err != nil || len(kvs) != 2*longScan {
		t.Fatalf("%d keys, %v", len(kvs), err)
	}
	for _, pair := range kvs {
		if string(pair.Value) != "value "+string(pair.Key) {
			t.Fatalf("%s has %q", pair.Key, pair.Value)
		}
	}
	if _, ok := s.view.Load().keys.Get([]byte("1"), s.Revision()).Value(); !ok || s.cache.Bytes() > 200 {
		t.Errorf("the cache has %d bytes; the value that was read before is among them: %v", s.cache.Bytes(), ok)
	}
}
