package watch

import "bytes"

// intervals is an interval tree that finds the groups whose range contains a key, in O(log n) per
// match. It is a treap ordered by range start and balanced by random priorities, in which every
// node stores the greatest range end in its subtree.
type intervals struct {
	root *interval
	seed uint64
}

type interval struct {
	group       *group
	priority    uint64
	furthest    []byte // the greatest end in this subtree
	left, right *interval
}

// endBefore orders range ends. "\x00" is the open end, which sorts after all others.
func endBefore(a, b []byte) bool {
	if open(a) || open(b) {
		return !open(a)
	}
	return bytes.Compare(a, b) < 0
}

func open(end []byte) bool { return len(end) == 1 && end[0] == 0 }

// before orders groups by range start, then by range end and options.
func before(a, b *group) bool {
	if order := bytes.Compare(a.Key, b.Key); order != 0 {
		return order < 0
	}
	if order := bytes.Compare(a.End, b.End); order != 0 {
		return order < 0
	}
	return flavour(a) < flavour(b)
}

func flavour(g *group) int {
	n := 0
	for i, set := range []bool{g.PrevKV, g.NoPut, g.NoDelete} {
		if set {
			n |= 1 << i
		}
	}
	return n
}

func (t *intervals) insert(g *group) {
	t.seed = t.seed*6364136223846793005 + 1442695040888963407 // Knuth's MMIX generator: deterministic
	left, right := split(t.root, g)
	n := (&interval{group: g, priority: t.seed >> 32}).update()
	t.root = merge(merge(left, n), right)
}

func (t *intervals) remove(g *group) { t.root = remove(t.root, g) }

func remove(n *interval, g *group) *interval {
	switch {
	case n == nil:
		return nil
	case n.group == g:
		return merge(n.left, n.right)
	case before(g, n.group):
		n.left = remove(n.left, g)
	default:
		n.right = remove(n.right, g)
	}
	return n.update()
}

// stab calls f for every group whose range contains the key.
func (t *intervals) stab(key []byte, f func(*group)) { t.root.stab(key, f) }

func (n *interval) stab(key []byte, f func(*group)) {
	if n == nil || !open(n.furthest) && bytes.Compare(n.furthest, key) <= 0 {
		return
	}
	n.left.stab(key, f)
	if bytes.Compare(n.group.Key, key) > 0 {
		return
	}
	if n.group.Contains(key) {
		f(n.group)
	}
	n.right.stab(key, f)
}

func (n *interval) update() *interval {
	n.furthest = n.group.End
	for _, child := range []*interval{n.left, n.right} {
		if child != nil && endBefore(n.furthest, child.furthest) {
			n.furthest = child.furthest
		}
	}
	return n
}

// split divides the tree into what is before g and the rest.
func split(n *interval, g *group) (left, right *interval) {
	if n == nil {
		return nil, nil
	}
	if before(n.group, g) {
		n.right, right = split(n.right, g)
		return n.update(), right
	}
	left, n.left = split(n.left, g)
	return left, n.update()
}

// merge joins two trees. Everything in left must sort before everything in right.
func merge(left, right *interval) *interval {
	switch {
	case left == nil:
		return right
	case right == nil:
		return left
	case left.priority > right.priority:
		left.right = merge(left.right, right)
		return left.update()
	default:
		right.left = merge(left, right.left)
		return right.update()
	}
}
