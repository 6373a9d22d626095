// Package cache bounds the bytes of values that stay in memory.
//
// A value is attached directly to its index.Version, so a hit costs no lookup and no lock. Versions
// are immutable, so nothing is ever invalidated. The cache only decides what to evict, with the
// second-chance (CLOCK) policy: the oldest value that has not been used since it was last
// considered.
package cache

import (
	"sync"

	"github.com/xebec-io/xebec/store/index"
	"github.com/xebec-io/xebec/store/ring"
)

// overhead is the memory cost of a cached value beyond its bytes: the queue slot and the version
// that it may keep alive.
const overhead = 96

// maxSpared bounds the recently used values that one Add skips, so that a cache full of them does
// not delay the apply loop.
const maxSpared = 64

// Cache holds values up to a number of bytes. It is safe for concurrent use.
type Cache struct {
	max int64

	mu    sync.Mutex
	bytes int64
	queue ring.Queue[*index.Version]
}

// New returns a cache of the given size. If that is 0 or less, the cache stays empty.
func New(maxBytes int64) *Cache { return &Cache{max: maxBytes} }

// Add attaches a value to its version. The cache keeps the slice; it must not be modified.
func (c *Cache) Add(v *index.Version, value []byte) {
	if cost(v) > c.max {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !v.Attach(value) {
		return
	}
	c.queue.Push(v)
	c.bytes += cost(v)
	for spared := 0; c.bytes > c.max; {
		oldest := c.queue.Pop()
		if spared < maxSpared && oldest.Used() {
			c.queue.Push(oldest)
			spared++
			continue
		}
		oldest.Detach()
		c.bytes -= cost(oldest)
	}
}

// Bytes returns the current size of the cache.
func (c *Cache) Bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// Full reports whether new values are about to evict old ones.
func (c *Cache) Full() bool { return c.Bytes() >= c.max-c.max/16 }

// Fits reports whether the values of all versions can be added without evicting any.
func (c *Cache) Fits(versions []*index.Version) bool {
	room := c.max - c.Bytes()
	for i := 0; i < len(versions) && room >= 0; i++ {
		if !versions[i].Cached() {
			room -= cost(versions[i])
		}
	}
	return room >= 0 && !c.Full()
}

func cost(v *index.Version) int64 { return int64(v.Size()) + overhead }
