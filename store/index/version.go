package index

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"runtime"
	"sync/atomic"
	"unsafe"

	"github.com/xebec-io/xebec/api/kv"
)

// Revision identifies one change: Main is the transaction's revision and Sub the change's position
// in it. The zero Revision means none.
type Revision struct {
	Main kv.Revision
	Sub  uint32
}

func (r Revision) String() string { return fmt.Sprintf("%d/%d", r.Main, r.Sub) }

// Compare orders revisions.
func (r Revision) Compare(other Revision) int {
	if order := cmp.Compare(r.Main, other.Main); order != 0 {
		return order
	}
	return cmp.Compare(r.Sub, other.Sub)
}

// Change is the index's metadata for one change to one key.
type Change struct {
	Revision
	Size   uint32      // bytes of the value
	Create kv.Revision // the key's create revision; 0 for a deletion
	Number int64       // kv.KeyValue.Version
	Lease  kv.LeaseID
}

// Version is one version of a key in the index. It is immutable except for the link to older
// versions, which compaction cuts, and the value, which is on disk and which the cache may attach
// here.
//
// There is one Version for every readable change, so it is packed into 48 bytes. The few that need
// more are embedded in a wide.
type Version struct {
	older atomic.Pointer[Version]
	value atomic.Pointer[byte] // points to size bytes; nil if not cached
	key   *byte                // a uvarint length, then the bytes; shared by all versions of the key
	main  kv.Revision
	sub   uint32
	size  uint32
	age   uint32        // main - create, or one of the constants below
	small atomic.Uint32 // the version number and the `used` bit
}

// wide extends a Version that has a lease, or whose number or age does not fit the packed fields.
type wide struct {
	Version
	create kv.Revision
	number int64
	lease  kv.LeaseID
}

const (
	ageDeleted = math.MaxUint32     // the version is a tombstone
	ageWide    = math.MaxUint32 - 1 // the Version is embedded in a wide

	used      = 1 << 31 // the value was read since the cache last checked
	maxNumber = used - 1
)

func newVersion(key *byte, c Change) *Version {
	age := uint64(c.Main - c.Create)
	var v *Version
	switch {
	case c.Create == 0:
		v = &Version{age: ageDeleted}
	case age >= ageWide || c.Lease != 0 || uint64(c.Number) > maxNumber:
		w := &wide{create: c.Create, number: c.Number, lease: c.Lease}
		w.age = ageWide
		v = &w.Version
	default:
		v = &Version{age: uint32(age)}
		v.small.Store(uint32(c.Number))
	}
	v.key, v.main, v.sub, v.size = key, c.Main, c.Sub, c.Size
	return v
}

// wide returns the wide that contains v, whose age must be ageWide. Version is the first field of
// wide, so they have the same address.
func (v *Version) wide() *wide { return (*wide)(unsafe.Pointer(v)) }

// Revision returns the revision of the change.
func (v *Version) Revision() Revision { return Revision{v.main, v.sub} }

// Main returns the revision of the change's transaction.
func (v *Version) Main() kv.Revision { return v.main }

// Deleted reports whether this change removed the key.
func (v *Version) Deleted() bool { return v.age == ageDeleted }

// Create returns the key's create revision as of this version, or 0 for a deletion.
func (v *Version) Create() kv.Revision {
	switch v.age {
	case ageDeleted:
		return 0
	case ageWide:
		return v.wide().create
	}
	return v.main - kv.Revision(v.age)
}

// Number returns the key's version number (kv.KeyValue.Version): how often it has been written
// since its creation. It is 0 for a deletion.
func (v *Version) Number() int64 {
	if v.age == ageWide {
		return v.wide().number
	}
	return int64(v.small.Load() &^ used)
}

// Lease returns the lease that the key is attached to, or 0.
func (v *Version) Lease() kv.LeaseID {
	if v.age == ageWide {
		return v.wide().lease
	}
	return 0
}

// Change returns the Change that the version was created from.
func (v *Version) Change() Change {
	return Change{Revision: v.Revision(), Size: v.size, Create: v.Create(), Number: v.Number(), Lease: v.Lease()}
}

// Key returns the key, which must not be modified.
func (v *Version) Key() []byte {
	size, start := uint64(*v.key), 1
	if size >= 0x80 {
		size, start = binary.Uvarint(unsafe.Slice(v.key, lengthBytes(v.key)))
	}
	if size == 0 {
		return []byte{} // no memory follows the length
	}
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v.key), start)), size)
}

// lengthBytes returns the size of the uvarint at p.
func lengthBytes(p *byte) int {
	n := 1
	for ; *p >= 0x80; n++ {
		p = (*byte)(unsafe.Add(unsafe.Pointer(p), 1))
	}
	return n
}

// appendKey appends a key in the form that Version.key points to.
func appendKey(dst, key []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(key))), key...)
}

func newKey(key []byte) *byte {
	return unsafe.SliceData(appendKey(make([]byte, 0, uvarintBytes(len(key))+len(key)), key))
}

func uvarintBytes(n int) int {
	size := 1
	for ; n >= 0x80; n >>= 7 {
		size++
	}
	return size
}

// Size returns the length of the value in bytes.
func (v *Version) Size() int { return int(v.size) }

// Value returns the value if it is in memory. An empty value always is.
func (v *Version) Value() ([]byte, bool) {
	if v.size == 0 {
		return nil, true
	}
	p := v.value.Load()
	if p == nil {
		return nil, false
	}
	if v.small.Load()&used == 0 { // test first, or hot values would bounce a cache line between readers
		v.small.Or(used)
	}
	return unsafe.Slice(p, v.size), true
}

// Cached reports whether the cache holds the value. Unlike Value, it does not count as a use.
func (v *Version) Cached() bool { return v.value.Load() != nil }

// Prefetch loads the keys of versions and the start of their values into the CPU cache, so that the
// misses overlap. The data is scattered, and waiting for each miss in turn took half of the time in
// the "list 500" benchmarks.
func Prefetch(versions []*Version) {
	const line, lines = 64, 4
	var sum byte
	for _, v := range versions {
		sum += *v.key
		if p := v.value.Load(); p != nil {
			for value, i := unsafe.Slice(p, min(v.size, line*lines)), 0; i < len(value); i += line {
				sum += value[i]
			}
		}
	}
	runtime.KeepAlive(sum)
}

// Attach caches the value and reports whether it was not already cached. Only the cache calls it.
func (v *Version) Attach(value []byte) bool {
	return v.size > 0 && v.value.CompareAndSwap(nil, unsafe.SliceData(value))
}

// Used reports whether the value was read since the last call. Only the cache calls it.
func (v *Version) Used() bool { return v.small.And(^uint32(used))&used != 0 }

// Detach removes the value from memory. Only the cache calls it.
func (v *Version) Detach() { v.value.Store(nil) }

// At returns the key's version at a revision, or nil if the key did not exist then. v must be the
// key's newest version.
func (v *Version) At(rev kv.Revision) *Version {
	for v != nil && v.main > rev {
		v = v.older.Load()
	}
	if v == nil || v.Deleted() {
		return nil
	}
	return v
}

// forget unlinks the older versions that no read at floor or later can see, and returns the total
// size of their keys and values. v must be the key's newest version.
func (v *Version) forget(floor kv.Revision) (size int64) {
	for v != nil && v.main > floor {
		v = v.older.Load()
	}
	if v == nil {
		return 0
	}
	for old := v.older.Swap(nil); old != nil; old = old.older.Load() {
		size += int64(len(old.Key()) + old.Size())
	}
	return size
}

// trim is like forget, and reports whether nothing is left: the key was deleted at or before floor
// and not recreated.
func (v *Version) trim(floor kv.Revision) bool {
	v.forget(floor)
	return v.main <= floor && v.Deleted()
}
