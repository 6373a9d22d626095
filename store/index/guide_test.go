package index

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
)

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
