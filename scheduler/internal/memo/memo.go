// Package memo keeps what the scheduler's plugins compute about nodes from one pod to the next.
//
// Spreading and affinity match a selector against all pods of the cluster. Pods of one workload
// come in bursts and ask the same questions, and between two of them only a few nodes change. A
// [Cache] recomputes only those.
//
// A Cache belongs to the goroutine that schedules, and describes its latest snapshot. Nodes are
// known by their position in that snapshot. A nil Cache, or an empty key, computes everything.
package memo

import "k8s.io/utils/lru"

// maxEntries bounds the memory: an entry has at most some 300 KB for 5,000 nodes.
const maxEntries = 128

// Cache holds the results for the keys that were used last.
type Cache struct {
	entries *lru.Cache
	changes []int // the positions of the nodes whose pods changed, oldest first
	dropped int   // the number of changes before changes[0]
}

// New returns an empty cache.
func New() *Cache { return &Cache{entries: lru.New(maxEntries)} }

// Reset forgets everything. Call it when nodes come or go, or their labels or taints change.
func (c *Cache) Reset() { c.entries.Clear() }

// PodsChanged records that the pods on one of the nodes have changed.
func (c *Cache) PodsChanged(position, nodes int) {
	if len(c.changes) >= nodes { // A longer replay would cost more than a new start.
		c.dropped, c.changes = c.dropped+len(c.changes), c.changes[:0]
	}
	c.changes = append(c.changes, position)
}

type perNode[V any] struct {
	values []V
	seen   int // the number of changes that values reflect
}

// PerNode returns compute(i) for each position i. The result of compute must depend only on key,
// and on the labels, taints and pods of that node. The slice is valid until the next snapshot.
func PerNode[V any](c *Cache, key string, nodes int, compute func(i int) V) []V {
	e := OfNodes(c, key, func() *perNode[V] { return &perNode[V]{values: make([]V, nodes), seen: -1} })
	if c != nil && e.seen >= c.dropped {
		for _, i := range c.changes[e.seen-c.dropped:] {
			e.values[i] = compute(i)
		}
	} else {
		for i := range e.values {
			e.values[i] = compute(i)
		}
	}
	if c != nil {
		e.seen = c.dropped + len(c.changes)
	}
	return e.values
}

// OfNodes returns compute(), which must depend only on key, and on the nodes' labels and taints.
func OfNodes[V any](c *Cache, key string, compute func() V) V {
	if c == nil || key == "" {
		return compute()
	}
	if value, ok := c.entries.Get(key); ok {
		return value.(V)
	}
	value := compute()
	c.entries.Add(key, value)
	return value
}
