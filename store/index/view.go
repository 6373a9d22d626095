package index

import (
	"bytes"
	"iter"

	"github.com/xebec-io/xebec/api/kv"
)

// View is a point-in-time view of the index. It may be read at any revision that had been written
// when it was taken and is not yet compacted. The zero View is empty.
type View struct{ root *node }

// Get returns the version of a key at a revision, or nil if it did not exist.
func (v View) Get(key []byte, rev kv.Revision) *Version { return v.get(key).At(rev) }

func (v View) get(key []byte) *Version {
	n := v.root
	if n == nil {
		return nil
	}
	for !n.leaf() {
		n = n.children[n.child(key)]
	}
	if i, found := n.keys.find(key); found {
		return n.keys.at(i).Load()
	}
	return nil
}

// bounds returns the bounds of a span that is not a single key. nil is an open end, and ok is false
// if the span is empty.
func bounds(s kv.Span) (from, to []byte, ok bool) {
	if s.Unbounded() {
		return s.Key, nil, true
	}
	return s.Key, s.End, bytes.Compare(s.Key, s.End) < 0
}

// Count returns how many keys of the span existed at the revision.
func (v View) Count(s kv.Span, rev kv.Revision) int {
	if s.Single() {
		if v.Get(s.Key, rev) != nil {
			return 1
		}
		return 0
	}
	from, to, ok := bounds(s)
	if v.root == nil || !ok {
		return 0
	}
	return v.root.countSpan(from, to, rev)
}

func (n *node) countSpan(from, to []byte, rev kv.Revision) int {
	if from == nil && to == nil && n.changed <= rev {
		return n.alive
	}
	total := 0
	if n.leaf() {
		first, end := n.keysIn(from, to)
		for i := first; i < end; i++ {
			if n.keys.at(i).Load().At(rev) != nil {
				total++
			}
		}
		return total
	}
	first, last := n.childrenIn(from, to)
	for i := first; i <= last; i++ {
		total += n.children[i].countSpan(only(from, i == first), only(to, i == last), rev)
	}
	return total
}

// only returns the bound for the child that it cuts through, and nil for children entirely within
// it.
func only(bound []byte, cuts bool) []byte {
	if cuts {
		return bound
	}
	return nil
}

// keysIn returns the positions of a leaf's keys between the bounds.
func (n *node) keysIn(from, to []byte) (first, end int) {
	end = n.keys.len()
	if from != nil {
		first, _ = n.keys.find(from)
	}
	if to != nil {
		end, _ = n.keys.find(to)
	}
	return first, end
}

// childrenIn returns the positions of the first and last child that can hold keys between the
// bounds.
func (n *node) childrenIn(from, to []byte) (first, last int) {
	last = len(n.children) - 1
	if from != nil {
		first = n.child(from)
	}
	if to != nil {
		last = n.child(to)
	}
	return first, last
}

// All iterates over the span's keys as of the revision, in ascending order.
func (v View) All(s kv.Span, rev kv.Revision) iter.Seq[*Version] {
	return v.walk(s, rev, (*node).ascend)
}

// Backward is All in descending order.
func (v View) Backward(s kv.Span, rev kv.Revision) iter.Seq[*Version] {
	return v.walk(s, rev, (*node).descend)
}

type yield func(*Version) bool

func (v View) walk(s kv.Span, rev kv.Revision, visit func(n *node, from, to []byte, rev kv.Revision, yield yield) bool) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		if s.Single() {
			if version := v.Get(s.Key, rev); version != nil {
				yield(version)
			}
			return
		}
		if from, to, ok := bounds(s); ok && v.root != nil {
			visit(v.root, from, to, rev, yield)
		}
	}
}

// empty reports whether the node's count proves that no key below it existed at the revision.
func (n *node) empty(rev kv.Revision) bool { return n.alive == 0 && n.changed <= rev }

func (n *node) ascend(from, to []byte, rev kv.Revision, yield yield) bool {
	if n.empty(rev) {
		return true
	}
	if n.leaf() {
		first, end := n.keysIn(from, to)
		for i := first; i < end; i++ {
			if v := n.keys.at(i).Load().At(rev); v != nil && !yield(v) {
				return false
			}
		}
		return true
	}
	first, last := n.childrenIn(from, to)
	for i := first; i <= last; i++ {
		if !n.children[i].ascend(only(from, i == first), only(to, i == last), rev, yield) {
			return false
		}
	}
	return true
}

func (n *node) descend(from, to []byte, rev kv.Revision, yield yield) bool {
	if n.empty(rev) {
		return true
	}
	if n.leaf() {
		first, end := n.keysIn(from, to)
		for i := end - 1; i >= first; i-- {
			if v := n.keys.at(i).Load().At(rev); v != nil && !yield(v) {
				return false
			}
		}
		return true
	}
	first, last := n.childrenIn(from, to)
	for i := last; i >= first; i-- {
		if !n.children[i].descend(only(from, i == first), only(to, i == last), rev, yield) {
			return false
		}
	}
	return true
}

// Len returns how many keys exist at the newest revision.
func (v View) Len() int {
	if v.root == nil {
		return 0
	}
	return v.root.alive
}

// Forget is the part of Tree.Trim that modifies no node, so it can run concurrently with the
// writer. A deleted key keeps its slot. It returns the total size of the dropped keys and values.
// The view must not be older than the floor.
func (v View) Forget(key []byte, floor kv.Revision) int64 { return v.get(key).forget(floor) }

// ForgetAll is Forget for every key.
func (v View) ForgetAll(floor kv.Revision) (size int64) {
	for newest := range v.Newest() {
		size += newest.forget(floor)
	}
	return size
}
