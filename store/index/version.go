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

// Revision names one change: Main numbers the transaction, Sub the change within it. The zero Revision
// names nothing.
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

// Change is what the index is told of one change of one key.
type Change struct {
	Revision
	Size   uint32      // bytes of the value
	Create kv.Revision // of the first version of this generation; 0: a deletion
	Number int64       // kv.KeyValue.Version
	Lease  kv.LeaseID
}

// Version is what the index remembers of a change: it never changes, but for the older versions, which a compaction takes away, and the
// value, which is on disk and which the cache may attach here.
//
// There is one for every key and for every revision that can be read, so it is packed: 48 bytes for nearly all of them. What does
// not fit makes it part of a wide one.
type Version struct {
	older atomic.Pointer[Version]
	value atomic.Pointer[byte] // size bytes, or nil: not in memory
	key   *byte                // its length as a uvarint, then its bytes; all versions of a key share them
	main  kv.Revision
	sub   uint32
	size  uint32
	age   uint32        // main - create, or one of the values below
	small atomic.Uint32 // the number, and the bit `used`
}

// wide is a Version whose lease, number or age its fields have no room for.
type wide struct {
	Version
	create kv.Revision
	number int64
	lease  kv.LeaseID
}

const (
	ageDeleted = math.MaxUint32     // the change removed the key
	ageWide    = math.MaxUint32 - 1 // the Version is part of a wide

	used      = 1 << 31 // the value was asked for since the cache last looked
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

// wide returns the rest of a Version that says it has one. It is the first field of a wide, so they have one address.
func (v *Version) wide() *wide { return (*wide)(unsafe.Pointer(v)) }

// Revision returns the revision of the change.
func (v *Version) Revision() Revision { return Revision{v.main, v.sub} }

// Main returns the revision of the change's transaction.
func (v *Version) Main() kv.Revision { return v.main }

// Deleted reports whether this change removed the key.
func (v *Version) Deleted() bool { return v.age == ageDeleted }

// Create returns the first revision of this generation of the key; 0 for a deletion.
func (v *Version) Create() kv.Revision {
	switch v.age {
	case ageDeleted:
		return 0
	case ageWide:
		return v.wide().create
	}
	return v.main - kv.Revision(v.age)
}

// Number returns how often the key was written since it was created; 0 for a deletion.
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

// Change returns what the version was made of.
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
		return []byte{} // there is no memory behind the length
	}
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v.key), start)), size)
}

// lengthBytes returns how many bytes the uvarint at p has.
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

// Size returns the bytes of the value.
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
	if v.small.Load()&used == 0 { // read first: hot values would otherwise bounce a cache line between readers
		v.small.Or(used)
	}
	return unsafe.Slice(p, v.size), true
}

// Prefetch has the processor load the keys of versions and the beginnings of their values, all at the same time. They are scattered, and to wait for
// one after the other was half of the time of the benchmark's rows "list 500".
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

// Attach puts the value into memory and reports whether it was not there. Only the cache calls it.
func (v *Version) Attach(value []byte) bool {
	return v.size > 0 && v.value.CompareAndSwap(nil, unsafe.SliceData(value))
}

// Used reports whether the value was asked for since the last call. Only the cache calls it.
func (v *Version) Used() bool { return v.small.And(^uint32(used))&used != 0 }

// Detach removes the value from memory. Only the cache calls it.
func (v *Version) Detach() { v.value.Store(nil) }

// At returns the key's version at a revision, if v is its newest, or nil if the key did not exist then.
func (v *Version) At(rev kv.Revision) *Version {
	for v != nil && v.main > rev {
		v = v.older.Load()
	}
	if v == nil || v.Deleted() {
		return nil
	}
	return v
}

// forget cuts off what is older than v, the newest version of a key, and cannot be seen at floor or later. It returns the bytes of its keys and values.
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

// trim is forget, and reports whether nothing is left: the key was deleted by then and not created again.
func (v *Version) trim(floor kv.Revision) bool {
	v.forget(floor)
	return v.main <= floor && v.Deleted()
}
