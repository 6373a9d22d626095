package index

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// guide is a leaf's prefix hint: it narrows the search for a key without dereferencing the leaf's
// keys. In a large index each dereference costs two cache misses, which took a fifth of the CPU
// time in the benchmark "get".
type guide struct {
	prefix []byte   // a common prefix of all keys, not necessarily the longest
	heads  []uint32 // each key's next four bytes, in non-descending order
}

func newGuide(keys []place) guide {
	if len(keys) == 0 {
		return guide{}
	}
	first, last := keys[0].Load().Key(), keys[len(keys)-1].Load().Key()
	shared := 0
	for shared < min(len(first), len(last)) && first[shared] == last[shared] {
		shared++
	}
	g := guide{prefix: first[:shared], heads: make([]uint32, len(keys))}
	for i := range keys {
		g.heads[i] = g.head(keys[i].Load().Key())
	}
	return g
}

// head returns the four bytes of key after the prefix, padded with zeros.
func (g *guide) head(key []byte) uint32 {
	var head [4]byte
	copy(head[:], key[len(g.prefix):])
	return binary.BigEndian.Uint32(head[:])
}

// narrow returns the positions to search for a key: all keys before low are less, and all keys from
// high on are greater.
func (g *guide) narrow(key []byte) (low, high int) {
	switch bytes.Compare(key[:min(len(key), len(g.prefix))], g.prefix) {
	case -1:
		return 0, 0
	case 1:
		return len(g.heads), len(g.heads)
	}
	head := g.head(key)
	for low < len(g.heads) && g.heads[low] < head {
		low++
	}
	for high = low; high < len(g.heads) && g.heads[high] == head; {
		high++
	}
	return low, high
}

// inserted updates the guide for a new key at position i.
func (g *guide) inserted(keys []place, i int) {
	if key := keys[i].Load().Key(); len(g.heads) > 0 && bytes.HasPrefix(key, g.prefix) {
		g.heads = slices.Insert(g.heads, i, g.head(key))
	} else {
		*g = newGuide(keys)
	}
}
