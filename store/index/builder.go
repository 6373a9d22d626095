package index

import (
	"bytes"
	"iter"
	"slices"

	"github.com/xebec-io/xebec/api/kv"
)

// Newest iterates over the newest version of every key in key order, including tombstones that have
// not been trimmed.
func (v View) Newest() iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		if v.root != nil {
			v.root.each(yield)
		}
	}
}

func (n *node) each(yield func(*Version) bool) bool {
	for i := range n.keys.len() {
		if !yield(n.keys.at(i).Load()) {
			return false
		}
	}
	for _, c := range n.children {
		if !c.each(yield) {
			return false
		}
	}
	return true
}

// Versions iterates over the key's versions up to a revision, newest first, including tombstones. v
// must be the key's newest version.
func (v *Version) Versions(rev kv.Revision) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for ; v != nil; v = v.older.Load() {
			if v.main <= rev && !yield(v) {
				return
			}
		}
	}
}

// filled is the size of a Builder's nodes. It leaves room for some inserts before a split.
const filled = fanout * 3 / 4

// Builder bulk-loads a Tree from keys in ascending order, at a fraction of the cost of calling Put
// for each. The zero Builder is ready for use.
//
// The keys of a leaf share one allocation, which is freed only when all of them are gone.
type Builder struct {
	newest []*Version // for the next leaf; their keys are not set yet
	names  []byte     // their keys, concatenated
	starts []int      // the offset of each key in names
	leaves []*node
}

// Add appends a key with its changes, newest first. There must be at least one change. The key's
// bytes are copied.
func (b *Builder) Add(key []byte, changes []Change) {
	var older *Version
	for _, c := range slices.Backward(changes) {
		v := newVersion(nil, c)
		v.older.Store(older)
		older = v
	}
	b.newest = append(b.newest, older)
	b.starts = append(b.starts, len(b.names))
	b.names = appendKey(b.names, key)
	if len(b.newest) == filled {
		b.leaf()
	}
}

// leaf builds a leaf from the keys added since the last one.
func (b *Builder) leaf() {
	n := &node{}
	names := bytes.Clone(b.names)
	for i, newest := range b.newest {
		for v := newest; v != nil; v = v.older.Load() {
			v.key = &names[b.starts[i]]
		}
		n.changed = max(n.changed, newest.cameOrWent())
	}
	n.keys = newSlots(b.newest)
	n.count()
	b.leaves = append(b.leaves, n)
	b.newest, b.names, b.starts = b.newest[:0], b.names[:0], b.starts[:0]
}

// cameOrWent returns the last revision at which the key was created or deleted. v must be the key's
// newest version.
func (v *Version) cameOrWent() kv.Revision {
	if v.Deleted() {
		return v.main
	}
	return v.Create()
}

// Tree returns the tree of everything that was added. The Builder must not be used again.
func (b *Builder) Tree() Tree {
	if len(b.newest) > 0 {
		b.leaf()
	}
	if len(b.leaves) == 0 {
		return Tree{}
	}
	level := b.leaves
	if last := len(level) - 1; last > 0 && level[last].size() < fanout/4 {
		n, rest := level[last-1], level[last]
		n.keys = newSlots(append(n.keys.sorted(), rest.keys.sorted()...))
		n.changed = max(n.changed, rest.changed)
		n.count()
		level = level[:last]
	}
	for len(level) > 1 {
		var above []*node
		for len(level) > 0 {
			n := min(len(level), filled)
			if len(level)-n < fanout/4 {
				n = len(level) // they still fit, and this avoids a nearly empty node
			}
			above = append(above, parent(level[:n]))
			level = level[n:]
		}
		level = above
	}
	return Tree{root: level[0]}
}

func parent(children []*node) *node {
	n := &node{children: append(make([]*node, 0, fanout+1), children...), lows: make([][]byte, 0, fanout+1)}
	for _, c := range children {
		n.lows = append(n.lows, c.low())
	}
	n.count()
	return n
}
