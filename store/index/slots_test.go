package index

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
)

// Run with -race: the writer inserts into arrays that the reader's leaves share.
func TestViewIsStableWhileKeysComeAndGo(t *testing.T) {
	var tree Tree
	var readers sync.WaitGroup
	random := rand.New(rand.NewPCG(1, 2))
	have := map[string]bool{}
	odd := func(key string) bool { return key[len(key)-1]%2 == 1 }
	for rev := kv.Revision(1); rev < 3000; rev++ {
		key := strconv.Itoa(random.IntN(500))
		if have[key] {
			tree.Put([]byte(key), Change{Revision: Revision{Main: rev}})
			if odd(key) {
				tree.Trim([]byte(key), rev)
			}
			delete(have, key)
		} else {
			tree.Put([]byte(key), Change{Revision: Revision{Main: rev}, Create: rev})
			have[key] = true
		}
		view, want := tree.View(), slices.Sorted(maps.Keys(have))
		readers.Go(func() {
			var got []string
			for v := range view.All(kv.Prefix(nil), rev) {
				got = append(got, string(v.Key()))
			}
			// Trimming may hide the keys that were deleted later, but never those of even numbers.
			if !slices.IsSorted(got) || !slices.Equal(slices.DeleteFunc(got, odd), slices.DeleteFunc(want, odd)) {
				t.Errorf("revision %d: %q, want %q", rev, got, want)
			}
		})
	}
	readers.Wait()
}

// These keys are hard for the prefix hint: they end in zeros, are prefixes of each other, and have
// equal leading bytes.
func TestSimilarKeys(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var tree Tree
	have := map[string]bool{}
	for rev := kv.Revision(1); rev < 20_000; rev++ {
		key := make([]byte, random.IntN(13))
		for i := range key {
			key[i] = "\x00\x00\x00\xff"[random.IntN(4)]
		}
		if found := tree.View().Get(key, rev) != nil; found != have[string(key)] {
			t.Fatalf("revision %d: %x is found: %t", rev, key, found)
		}
		if have[string(key)] {
			tree.Put(key, Change{Revision: Revision{Main: rev}})
			tree.Trim(key, rev)
			delete(have, string(key))
		} else {
			tree.Put(key, Change{Revision: Revision{Main: rev}, Create: rev})
			have[string(key)] = true
		}
	}
	var keys []string
	for v := range tree.View().Newest() {
		keys = append(keys, string(v.Key()))
	}
	if want := slices.Sorted(maps.Keys(have)); !slices.Equal(keys, want) {
		t.Errorf("%d keys, want %d in order", len(keys), len(want))
	}
}
