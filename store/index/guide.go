package index

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// guide tells about where a key stands in a leaf without a look at the leaf's keys. In a large index each such look waits twice for the
// memory, which was a fifth of the processor time of the benchmark's row "get".
type guide struct {
	prefix []byte   // that all keys begin with; it need not be the longest
	heads  []uint32 // the four bytes after it of each key, so they do not descend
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

// head is that of a key with the prefix. Zeros fill up a short one.
func (g *guide) head(key []byte) uint32 {
	var head [4]byte
	copy(head[:], key[len(g.prefix):])
	return binary.BigEndian.Uint32(head[:])
}

// narrow returns the positions between which to look for a key: all before low are less, all from high on greater.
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

// inserted notes that the key at position i is new.
func (g *guide) inserted(keys []place, i int) {
	if key := keys[i].Load().Key(); len(g.heads) > 0 && bytes.HasPrefix(key, g.prefix) {
		g.heads = slices.Insert(g.heads, i, g.head(key))
	} else {
		*g = newGuide(keys)
	}
}
