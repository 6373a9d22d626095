// Package index keeps in memory which keys exist, and which versions of them can still be read.
//
// Tree belongs to one writer. Tree.View gives readers a View: an immutable root that they walk without a lock
// while the writer goes on. Both ends rest on two mechanisms:
//
//   - The tree's nodes are copied before they change, once for each View that was handed out. They change only when
//     a key comes or goes.
//   - A key that is merely written again keeps its place in its leaf, from where a list of its versions grows at the front. A
//     reader knows its revision and passes over what is newer, so such a write copies no node at all.
//
// Every node knows how many of the keys below it exist, and since which revision that number has been true. So
// counting a span, and paging through it, does not visit the keys beside the page, also at an older revision.
//
// Versions that a compaction made unreadable are forgotten by Tree.Trim. A reader that began before the
// compaction may then miss them: after it has read, it must check that its revision is still above the floor.
package index

import (
	"bytes"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/xebec-io/xebec/api/kv"
)

// fanout is the greatest number of keys in a leaf and of children in an inner node.
const fanout = 63

// place is a key's in a leaf: it has the newest version. The writer changes it also in nodes that readers have.
type place = atomic.Pointer[Version]

// node is a leaf (keys) or an inner node (children and lows).
type node struct {
	generation uint64 // of the tree that may change this node in place
	alive      int    // keys below that exist, as the writer sees it
	changed    kv.Revision
	// changed is not before the last revision that changed alive. So at any revision from changed on, alive is the answer.

	keys     []place
	guide    guide
	children []*node
	// lows[i] <= every key below children[i], > every key below children[i-1]; lows[0] is not looked at. They are three quarters of an inner node
	// and change rarely, so its copies share them: they are replaced, never changed.
	lows [][]byte
}

func (n *node) leaf() bool { return n.children == nil }

// find returns the position of the first key that is not before this one, and whether it is the same.
func (n *node) find(key []byte) (int, bool) {
	low, high := n.guide.narrow(key)
	for low < high {
		mid := (low + high) / 2
		switch order := bytes.Compare(n.keys[mid].Load().Key(), key); {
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

// child returns the position of the child that key belongs to.
func (n *node) child(key []byte) int {
	return sort.Search(len(n.children)-1, func(i int) bool { return bytes.Compare(n.lows[i+1], key) > 0 })
}

// count sets alive, changed and the guide from what is below.
func (n *node) count() {
	n.alive, n.guide = 0, newGuide(n.keys)
	for i := range n.keys {
		if !n.keys[i].Load().Deleted() {
			n.alive++
		}
	}
	for _, c := range n.children {
		n.alive += c.alive
		n.changed = max(n.changed, c.changed)
	}
}

// Tree is the writer's end. The zero Tree is empty and ready for use.
type Tree struct {
	root       *node
	generation uint64
}

// View returns the tree as it is now, for readers. What the writer does next is not in it.
func (t *Tree) View() View {
	t.generation++
	return View{t.root}
}

// Peek returns the tree as it is now, for the writer itself. It is valid until the next change.
func (t *Tree) Peek() View { return View{t.root} }

// own returns n itself if no View has it, else a copy that the writer may change.
func (t *Tree) own(n *node) *node {
	if n.generation == t.generation {
		return n
	}
	c := *n
	c.generation = t.generation
	if n.leaf() {
		c.keys = append(make([]place, 0, len(n.keys)+1), n.keys...)
		c.guide.heads = append(make([]uint32, 0, len(n.keys)+1), n.guide.heads...)
	} else {
		c.children = slices.Clone(n.children)
	}
	return &c
}

// Get returns the newest version of a key, also if that is a deletion, or nil.
func (t *Tree) Get(key []byte) *Version { return t.Peek().get(key) }

// Put makes a change the newest version of the key, and returns that. The key's bytes are copied if the tree did not have it.
func (t *Tree) Put(key []byte, c Change) *Version {
	n := t.root
	for n != nil && !n.leaf() {
		n = n.children[n.child(key)]
	}
	if n != nil {
		if i, found := n.find(key); found {
			old := n.keys[i].Load()
			v := newVersion(old.key, c)
			v.older.Store(old)
			if old.Deleted() != v.Deleted() {
				n = t.recount(v)
			}
			n.keys[i].Store(v)
			return v
		}
	}
	v := newVersion(newKey(key), c)
	t.insert(v)
	return v
}

// recount notes on the way down to its key that v creates or deletes it, and returns the leaf, which the writer owns.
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

// insertBelow adds the first version of a key below n, which the writer owns. If n grew too large, its upper half is returned.
func (t *Tree) insertBelow(n *node, v *Version) *node {
	n.changed = v.main
	if !v.Deleted() {
		n.alive++
	}
	if n.leaf() {
		i, _ := n.find(v.Key())
		n.keys = slices.Insert(n.keys, i, place{})
		n.keys[i].Store(v)
		n.guide.inserted(n.keys, i)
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

// low returns the smallest key below n; n is not empty.
func (n *node) low() []byte {
	for !n.leaf() {
		n = n.children[0]
	}
	return n.keys[0].Load().Key()
}

// split cuts the upper half off a node that is over the fanout and returns it, else nil.
func (t *Tree) split(n *node) *node {
	if max(len(n.keys), len(n.children)) <= fanout {
		return nil
	}
	right := &node{generation: t.generation, changed: n.changed}
	if n.leaf() {
		right.keys = cut(&n.keys, len(n.keys)/2)
	} else {
		at := len(n.children) / 2
		right.children = cut(&n.children, at)
		n.lows, right.lows = n.lows[:at], n.lows[at:]
	}
	n.count()
	right.count()
	return right
}

// cut moves what is from position at on into a slice of its own.
func cut[T any](s *[]T, at int) []T {
	tail := slices.Clone((*s)[at:])
	clear((*s)[at:])
	*s = (*s)[:at]
	return tail
}

// Trim forgets the versions of a key that no read at floor or later can see, and the key with them if it was
// deleted by then.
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

// remove takes a deleted key out from below n, which the writer owns. No count changes: the key did not exist.
func (t *Tree) remove(n *node, key []byte) {
	if n.leaf() {
		i, _ := n.find(key)
		n.keys, n.guide.heads = slices.Delete(n.keys, i, i+1), slices.Delete(n.guide.heads, i, i+1)
		return
	}
	i := n.child(key)
	n.children[i] = t.own(n.children[i])
	t.remove(n.children[i], key)
	if size := max(len(n.children[i].keys), len(n.children[i].children)); size >= fanout/4 || len(n.children) == 1 {
		return
	}
	t.join(n, min(i, len(n.children)-2))
}

// join makes one node of the children i and i+1 of n, or two of equal size if they do not fit into one. So every node but the
// root stays at least a quarter full, whatever is deleted.
func (t *Tree) join(n *node, i int) {
	left, right := t.own(n.children[i]), n.children[i+1]
	left.keys = append(left.keys, right.keys...)
	left.children = append(left.children, right.children...)
	if !left.leaf() {
		left.lows = slices.Concat(left.lows, n.lows[i+1:i+2], right.lows[1:]) // with the bound between the two; right.lows[0] was never kept up
	}
	left.changed = max(left.changed, right.changed)
	left.count()
	n.children[i] = left
	if rest := t.split(left); rest != nil {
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
