package index

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"unsafe"

	"github.com/xebec-io/xebec/api/kv"
)

// state is the naive model: the keys that exist, in order.
type state []string

func (s state) in(span kv.Span) (keys []string) {
	for _, k := range s {
		if span.Contains([]byte(k)) {
			keys = append(keys, k)
		}
	}
	return keys
}

// check compares all results of a View at a revision with the model.
func check(t *testing.T, v View, rev kv.Revision, want state, spans []kv.Span) {
	t.Helper()
	for _, span := range spans {
		var up, down []string
		for v := range v.All(span, rev) {
			up = append(up, string(v.Key()))
		}
		for v := range v.Backward(span, rev) {
			down = append(down, string(v.Key()))
		}
		slices.Reverse(down)
		keys := want.in(span)
		if !slices.Equal(up, keys) || !slices.Equal(down, keys) || v.Count(span, rev) != len(keys) {
			t.Fatalf("revision %d, span %q: up %q, down %q, count %d; want %q", rev, span, up, down, v.Count(span, rev), keys)
		}
	}
}

// valid checks the tree's shape and its counts.
func valid(t *testing.T, n *node, root bool, from, to []byte) {
	t.Helper()
	size := n.size()
	if size > fanout || !root && size < fanout/4 {
		t.Fatalf("a node of %d", size)
	}
	if n.leaf() {
		for i := range n.keys.len() {
			key := n.keys.at(i).Load().Key()
			if i > 0 && bytes.Compare(n.keys.at(i-1).Load().Key(), key) >= 0 || bytes.Compare(key, from) < 0 || to != nil && bytes.Compare(key, to) >= 0 {
				t.Fatalf("%q out of order", key)
			}
		}
	}
	for i, c := range n.children {
		low, high := from, to
		if i > 0 {
			low = n.lows[i]
		}
		if i+1 < len(n.children) {
			high = n.lows[i+1]
		}
		valid(t, c, false, low, high)
	}
	counted := *n
	counted.count()
	if counted.alive != n.alive || counted.changed != n.changed {
		t.Fatalf("alive %d since %d, want %d since %d", n.alive, n.changed, counted.alive, counted.changed)
	}
}

// Under random creations, updates, deletions and compactions, every View serves all its revisions
// that are not compacted.
func TestModel(t *testing.T) {
	const total = 1200 // keys
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 0))
			key := func() []byte { return fmt.Appendf(nil, "%04d", rnd.IntN(total)) }
			var (
				tree    Tree
				history = []state{{}} // by revision
				floor   kv.Revision
				views   = map[kv.Revision]View{}
			)
			for rev := kv.Revision(1); rev < 5000; rev++ {
				now := slices.Clone(history[rev-1])
				// The number of keys goes up and down, so that nodes split and join.
				growing := rev/1300%2 == 0
				k := key()
				i, exists := slices.BinarySearch(now, string(k))
				c := Change{Revision: Revision{Main: rev}, Create: rev}
				switch {
				case exists && (!growing || rnd.IntN(8) == 0):
					c.Create = 0
					now = slices.Delete(now, i, i+1)
				case !exists && (growing || rnd.IntN(8) == 0):
					now = slices.Insert(now, i, string(k))
				case !exists:
					c.Main = 0
				}
				if c.Main > 0 {
					tree.Put(k, c)
				}
				history = append(history, now)
				if rnd.IntN(50) == 0 {
					views[rev] = tree.View()
				}
				if rnd.IntN(700) == 0 {
					floor = rev - kv.Revision(rnd.IntN(300))
					for i := range total {
						tree.Trim(fmt.Appendf(nil, "%04d", i), floor)
					}
				}
			}
			valid(t, tree.root, true, nil, nil)
			views[kv.Revision(len(history)-1)] = tree.View()
			for newest, view := range views {
				if newest < floor {
					continue
				}
				a, b := key(), key()
				spans := []kv.Span{{Key: a}, {Key: a, End: b}, {Key: a, End: []byte{0}}, kv.Prefix(a[:1]), kv.Prefix(nil)}
				check(t, view, newest, history[newest], spans)
				old := floor + kv.Revision(rnd.Int64N(int64(newest-floor+1)))
				check(t, view, old, history[old], spans)
			}
			// Without history nothing but the living keys remains.
			last := kv.Revision(len(history) - 1)
			for i := range total {
				tree.Trim(fmt.Appendf(nil, "%04d", i), last)
			}
			valid(t, tree.root, true, nil, nil)
			entries := 0
			for i := range total {
				if tree.Get(fmt.Appendf(nil, "%04d", i)) != nil {
					entries++
				}
			}
			if want := len(history[last]); entries != want {
				t.Errorf("%d entries remain, want %d", entries, want)
			}
		})
	}
}

// There is a Version for every key, and for every revision that can be read.
func TestVersionIsSmall(t *testing.T) {
	if size := unsafe.Sizeof(Version{}); size > 48 {
		t.Errorf("a Version takes %d bytes, want 48", size)
	}
}

// However a Version is packed, it returns the values that it was created from.
func TestVersionKeepsEverything(t *testing.T) {
	const most = math.MaxInt64
	for _, c := range []Change{
		{},
		{Revision: Revision{Main: 9, Sub: math.MaxUint32}, Size: 1},
		{Revision: Revision{Main: 9}, Create: 9, Number: 1},
		{Revision: Revision{Main: 9}, Create: 3, Number: 4, Lease: 7},
		{Revision: Revision{Main: most}, Create: 1, Number: most, Lease: most},
		{Revision: Revision{Main: ageWide}, Create: 1, Number: maxNumber},
		{Revision: Revision{Main: ageWide + 1}, Create: 1, Number: maxNumber},
		{Revision: Revision{Main: ageDeleted + 1}, Create: 1, Number: maxNumber + 1},
	} {
		for _, size := range []int{0, 1, 127, 128, 1 << 14, 1 << 21} {
			key := bytes.Repeat([]byte("k"), size)
			v := new(Tree).Put(key, c)
			v.Attach(make([]byte, 1))
			v.Value() // which notes that it was used
			if got := v.Change(); got != c || v.Deleted() != (c.Create == 0) || !bytes.Equal(v.Key(), key) {
				t.Errorf("put %+v with a key of %d bytes, got %+v with %d bytes", c, size, got, len(v.Key()))
			}
		}
	}
}

func BenchmarkTree(b *testing.B) {
	var tree Tree
	key := make([]byte, 0, 64)
	name := func(i int) []byte { return fmt.Appendf(key, "/registry/pods/namespace-%03d/pod-%07d", i%100, i) }
	const n = 200_000
	rev := kv.Revision(1)
	for i := range n {
		rev++
		tree.Put(name(i), Change{Revision: Revision{Main: rev}, Create: rev})
	}
	view := tree.View()
	b.Run("get", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			view.Get(name(i*7919%n), rev)
		}
	})
	b.Run("put", func(b *testing.B) {
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			if i%64 == 0 {
				view = tree.View()
			}
			rev++
			tree.Put(name(i*7919%n), Change{Revision: Revision{Main: rev}, Create: rev})
		}
	})
	b.Run("count", func(b *testing.B) {
		for b.Loop() {
			view.Count(kv.Prefix([]byte("/registry/pods/namespace-05")), rev)
		}
	})
}

// A bulk-loaded tree returns the same results as an incrementally built one, and supports the same
// changes.
func TestBuilder(t *testing.T) {
	for _, n := range []int{0, 1, 15, filled, filled + 1, filled + fanout/4 - 1, filled + fanout/4, 3000, filled*filled + 1} {
		var (
			b     Builder
			grown Tree
			rev   kv.Revision
		)
		key := func(i int) []byte { return fmt.Appendf(nil, "%05d", i) }
		for i := range n {
			// Every third key was deleted, every fifth written twice.
			changes := []Change{{Revision: Revision{Main: rev + 1}, Create: rev + 1}}
			switch {
			case i%3 == 0:
				changes = append([]Change{{Revision: Revision{Main: rev + 2}}}, changes...)
			case i%5 == 0:
				changes = append([]Change{{Revision: Revision{Main: rev + 2}, Create: rev + 1}}, changes...)
			}
			for _, c := range slices.Backward(changes) {
				grown.Put(key(i), c)
				rev = c.Main
			}
			b.Add(key(i), changes)
		}
		built := b.Tree()
		if built.root != nil {
			valid(t, built.root, true, nil, nil)
		}
		compare := func() {
			t.Helper()
			for _, at := range []kv.Revision{rev / 2, rev} {
				for _, span := range []kv.Span{{Key: key(n / 2)}, {Key: key(n / 3), End: key(n / 2)}, kv.Prefix(nil)} {
					var want state
					for v := range grown.Peek().All(span, at) {
						want = append(want, string(v.Key()))
					}
					check(t, built.Peek(), at, want, []kv.Span{span})
				}
			}
		}
		compare()
		for i := range n / 2 {
			rev++
			for _, tree := range []*Tree{&grown, &built} {
				tree.Put(key(i*2), Change{Revision: Revision{Main: rev}})
				tree.Trim(key(i*2), rev)
				tree.Put(fmt.Appendf(nil, "%05d-", i), Change{Revision: Revision{Main: rev}, Create: rev})
			}
		}
		if built.root != nil {
			valid(t, built.root, true, nil, nil)
		}
		compare()
	}
}
