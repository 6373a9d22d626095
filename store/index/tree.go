// Package index is the store's in-memory index: a copy-on-write B+ tree that maps each key to its
// readable versions.
//
// A Tree has a single writer. Tree.View returns a View, a root that readers traverse without locks
// while the writer continues. This rests on two mechanisms:
//
//   - A node is copied before it is modified, at most once per View that was handed out. Nodes
//     change only when a key is created or deleted. The copies of a leaf share its slots.
//   - Overwriting a key prepends to a linked list of versions in the key's slot in its leaf. A
//     reader skips the versions that are newer than its revision, so such a write copies no nodes.
//
// Every node stores the number of live keys below it, and the revision since which that count has
// been valid. Counting a span and paginating through it therefore does not visit the keys outside
// the page, even at an older revision.
//
// Tree.Trim drops the versions that a compaction has made unreadable. A reader that started before
// the compaction may then miss them, so after reading it must check that its revision is not below
// the compact revision (the floor).
package index

import (
	"bytes"
	"slices"
	"sort"

	"github.com/xebec-io/xebec/api/kv"
)

// fanout is the maximum number of keys in a leaf and of children in an inner node.
const fanout = 63

// node is a leaf (keys) or an inner node (children and lows).
type node struct {
	generation uint64 // the tree generation that may modify this node in place
	alive      int    // the number of live keys below, as the writer sees it
	changed    kv.Revision
	// changed is at or after the last revision that changed alive, so alive is correct for every
	// revision from changed on.

	keys     slots
	children []*node
	// lows[i] is <= every key below children[i] and > every key below children[i-1]. lows[0] is
	// unused. These separators are three quarters of an inner node's size and rarely change, so
	// copies of the node share the slice. It is replaced, never modified.
	lows [][]byte
}

func (n *node) leaf() bool { return n.children == nil }

// size returns the number of keys or children.
func (n *node) size() int { return max(n.keys.len(), len(n.children)) }

// child returns the position of the child that key belongs to.
func (n *node) child(key []byte) int {
	return sort.Search(len(n.children)-1, func(i int) bool { return bytes.Compare(n.lows[i+1], key) > 0 })
}

// count recomputes alive and changed from the node's contents.
func (n *node) count() {
	n.alive = 0
	for i := range n.keys.len() {
		if !n.keys.at(i).Load().Deleted() {
			n.alive++
		}
	}
	for _, c := range n.children {
		n.alive += c.alive
		n.changed = max(n.changed, c.changed)
	}
}

// Tree is the writer's side of the index. The zero Tree is empty and ready for use.
type Tree struct {
	root       *node
	generation uint64
}

// View returns the current tree for readers. Later changes do not affect reads at the revisions
// written so far.
func (t *Tree) View() View {
	t.generation++
	return View{t.root}
}

// Peek returns the current tree for the writer's own use. It is valid until the next change.
func (t *Tree) Peek() View { return View{t.root} }

// own returns n if no View shares it, and otherwise a copy that the writer may modify.
func (t *Tree) own(n *node) *node {
	if n.generation == t.generation {
		return n
	}
	c := *n
	c.generation = t.generation
	c.keys.shared, c.children = true, slices.Clone(n.children)
	return &c
}

// Get returns the newest version of a key, which may be a tombstone, or nil.
func (t *Tree) Get(key []byte) *Version { return t.Peek().get(key) }

// Put adds a change as the key's newest version and returns that version. The key's bytes are
// copied if the key is new.
func (t *Tree) Put(key []byte, c Change) *Version {
	n := t.root
	for n != nil && !n.leaf() {
		n = n.children[n.child(key)]
	}
	if n != nil {
		if i, found := n.keys.find(key); found {
			old := n.keys.at(i).Load()
			v := newVersion(old.key, c)
			v.older.Store(old)
			if old.Deleted() != v.Deleted() {
				n = t.recount(v)
			}
			n.keys.at(i).Store(v)
			return v
		}
	}
	v := newVersion(newKey(key), c)
	t.insert(v)
	return v
}

// recount updates the counts on the path to v's key, which v creates or deletes. It returns the
// leaf, which the writer now owns.
func (t *Tree) recount(v *Version) *node {
	delta := 1
	if v.Deleted() {
		delta = -1
	}
	t.root = t.own(t.root)
	for n := t.root; ; {
		n.alive += delta
		n.changed = v.main
		if n.leaf() {
			return n
		}
		i := n.child(v.Key())
		n.children[i] = t.own(n.children[i])
		n = n.children[i]
	}
}

func (t *Tree) insert(v *Version) {
	if t.root == nil {
		t.root = &node{generation: t.generation}
	}
	t.root = t.own(t.root)
	if right := t.insertBelow(t.root, v); right != nil {
		root := &node{generation: t.generation, children: []*node{t.root, right}, lows: [][]byte{nil, right.low()}}
		root.count()
		t.root = root
	}
}

// insertBelow inserts a key's first version below n, which the writer owns. If n splits, it returns
// the new right half.
func (t *Tree) insertBelow(n *node, v *Version) *node {
	n.changed = v.main
	if !v.Deleted() {
		n.alive++
	}
	if n.leaf() {
		i, _ := n.keys.find(v.Key())
		n.keys.insert(i, v)
		return t.split(n)
	}
	i := n.child(v.Key())
	n.children[i] = t.own(n.children[i])
	right := t.insertBelow(n.children[i], v)
	if right == nil {
		return nil
	}
	n.children = slices.Insert(n.children, i+1, right)
	n.lows = slices.Concat(n.lows[:i+1], [][]byte{right.low()}, n.lows[i+1:])
	return t.split(n)
}

// low returns the smallest key below n, which must not be empty.
func (n *node) low() []byte {
	for !n.leaf() {
		n = n.children[0]
	}
	return n.keys.at(0).Load().Key()
}

// split splits a node that exceeds the fanout and returns its right half. Otherwise it returns nil.
func (t *Tree) split(n *node) *node {
	if n.size() <= fanout {
		return nil
	}
	right := &node{generation: t.generation, changed: n.changed}
	if n.leaf() {
		n.keys, right.keys = halves(n.keys.sorted())
	} else {
		at := len(n.children) / 2
		right.children = slices.Clone(n.children[at:])
		n.children = slices.Delete(n.children, at, len(n.children))
		n.lows, right.lows = n.lows[:at], n.lows[at:]
	}
	n.count()
	right.count()
	return right
}

func halves(sorted []*Version) (left, right slots) {
	return newSlots(sorted[:len(sorted)/2]), newSlots(sorted[len(sorted)/2:])
}

// Trim drops the versions of a key that no read at floor or later can see. It also removes the key
// if it was deleted by then.
func (t *Tree) Trim(key []byte, floor kv.Revision) {
	v := t.Get(key)
	if v == nil || !v.trim(floor) {
		return
	}
	t.root = t.own(t.root)
	t.remove(t.root, key)
	for !t.root.leaf() && len(t.root.children) == 1 {
		t.root = t.root.children[0]
	}
}

// remove removes a deleted key below n, which the writer owns. No count changes, because the key
// was not live.
func (t *Tree) remove(n *node, key []byte) {
	if n.leaf() {
		i, _ := n.keys.find(key)
		n.keys.remove(i)
		return
	}
	i := n.child(key)
	n.children[i] = t.own(n.children[i])
	t.remove(n.children[i], key)
	if n.children[i].size() >= fanout/4 || len(n.children) == 1 {
		return
	}
	t.join(n, min(i, len(n.children)-2))
}

// join merges children i and i+1 of n, or rebalances them if they do not fit in one node. This
// keeps every node except the root at least a quarter full.
func (t *Tree) join(n *node, i int) {
	left, right := t.own(n.children[i]), n.children[i+1]
	left.changed = max(left.changed, right.changed)
	var rest *node
	if !left.leaf() {
		left.children = append(left.children, right.children...)
		left.lows = slices.Concat(left.lows, n.lows[i+1:i+2], right.lows[1:]) // use the parent's separator; right.lows[0] is not maintained
		rest = t.split(left)
	} else if keys := append(left.keys.sorted(), right.keys.sorted()...); len(keys) <= fanout {
		left.keys = newSlots(keys)
	} else {
		rest = &node{generation: t.generation, changed: left.changed}
		left.keys, rest.keys = halves(keys)
		rest.count()
	}
	left.count()
	n.children[i] = left
	if rest != nil {
		n.children[i+1] = rest
		n.lows = slices.Concat(n.lows[:i+1], [][]byte{rest.low()}, n.lows[i+2:])
		return
	}
	n.children = slices.Delete(n.children, i+1, i+2)
	n.lows = slices.Concat(n.lows[:i+1], n.lows[i+2:])
}

// Sweep is Trim for every key.
func (t *Tree) Sweep(floor kv.Revision) {
	var gone [][]byte
	for v := range t.Peek().Newest() {
		if v.trim(floor) {
			gone = append(gone, v.Key())
		}
	}
	for _, key := range gone {
		t.Trim(key, floor)
	}
}
