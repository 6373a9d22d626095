package index

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync/atomic"
)

// place is a key's slot in a leaf, and points to its newest version. The writer updates it even in
// nodes that are shared with readers.
type place = atomic.Pointer[Version]

// slots are the keys of a leaf. They are stored in the order of their arrival and sorted by a
// permutation, as in Masstree. An insert only appends to places and heads, beyond the length that
// any older copy of the leaf has, so the copies share both arrays.
type slots struct {
	places []place
	// heads has each key's four bytes after prefix. They narrow a search without dereferencing the
	// keys, which in a large index costs two cache misses each: a fifth of the benchmark "get".
	heads  []uint32
	prefix []byte            // a common prefix of all keys, not necessarily the longest
	order  [fanout + 1]uint8 // order[i] is the slot of the i-th smallest key
	shared bool              // readers may see the arrays
}

// spareSlots is how many inserts the arrays have room for when they are allocated.
const spareSlots = 8

// newSlots returns the slots of at most fanout+1 versions, which are in key order.
func newSlots(sorted []*Version) slots {
	if len(sorted) == 0 {
		return slots{}
	}
	first, last := sorted[0].Key(), sorted[len(sorted)-1].Key()
	common := 0
	for common < min(len(first), len(last)) && first[common] == last[common] {
		common++
	}
	s := slots{prefix: first[:common]}
	s.places, s.heads = make([]place, len(sorted), len(sorted)+spareSlots), make([]uint32, len(sorted), len(sorted)+spareSlots)
	for i, v := range sorted {
		s.places[i].Store(v)
		s.heads[i], s.order[i] = s.head(v.Key()), uint8(i)
	}
	return s
}

func (s *slots) len() int { return len(s.places) }

// at returns the slot of the i-th smallest key.
func (s *slots) at(i int) *place { return &s.places[s.order[i]] }

// sorted returns the newest versions in key order.
func (s *slots) sorted() []*Version {
	versions := make([]*Version, s.len())
	for i := range versions {
		versions[i] = s.at(i).Load()
	}
	return versions
}

// head returns the four bytes of key after the prefix, padded with zeros.
func (s *slots) head(key []byte) uint32 {
	var head [4]byte
	copy(head[:], key[len(s.prefix):])
	return binary.BigEndian.Uint32(head[:])
}

// find returns the position of the first key that is >= key, and whether it is equal.
func (s *slots) find(key []byte) (int, bool) {
	low, high := s.narrow(key)
	for low < high {
		mid := (low + high) / 2
		switch order := bytes.Compare(s.at(mid).Load().Key(), key); {
		case order == 0:
			return mid, true
		case order < 0:
			low = mid + 1
		default:
			high = mid
		}
	}
	return low, false
}

// narrow returns the positions to search for a key: all keys before low are less, and all keys from
// high on are greater.
func (s *slots) narrow(key []byte) (low, high int) {
	switch bytes.Compare(key[:min(len(key), len(s.prefix))], s.prefix) {
	case -1:
		return 0, 0
	case 1:
		return s.len(), s.len()
	}
	head := s.head(key)
	for _, other := range s.heads {
		if other < head {
			low++
		}
		if other <= head {
			high++
		}
	}
	return low, high
}

// insert adds a new key at position i.
func (s *slots) insert(i int, v *Version) {
	n := s.len()
	if n == 0 || !bytes.HasPrefix(v.Key(), s.prefix) {
		*s = newSlots(slices.Insert(s.sorted(), i, v))
		return
	}
	if n == cap(s.places) {
		s.reallocate()
	}
	s.places, s.heads = s.places[:n+1], append(s.heads, s.head(v.Key()))
	s.places[n].Store(v)
	copy(s.order[i+1:], s.order[i:n])
	s.order[i] = uint8(n)
}

// remove removes the key at position i, and moves the last slot into the gap.
func (s *slots) remove(i int) {
	if s.shared {
		s.reallocate()
	}
	gap, last := s.order[i], s.len()-1
	s.places[gap].Store(s.places[last].Load())
	s.places[last].Store(nil)
	s.heads[gap] = s.heads[last]
	s.order[slices.Index(s.order[:last+1], uint8(last))] = gap
	copy(s.order[i:], s.order[i+1:last+1])
	s.places, s.heads = s.places[:last], s.heads[:last]
}

// reallocate moves the keys to arrays that no reader sees.
func (s *slots) reallocate() {
	room := s.len() + spareSlots
	s.places = append(make([]place, 0, room), s.places...)
	s.heads = append(make([]uint32, 0, room), s.heads...)
	s.shared = false
}
