// Package cache bounds how many bytes of values stay in memory.
//
// A value is attached to its index.Version, where every reader that found the version has it at hand: a hit
// costs no lookup and no lock. Versions never change, so nothing is ever invalidated. The cache only decides who has to
// leave: the oldest value that was not asked for since it was last considered ("second chance").
package cache

import (
	"sync"

	"github.com/xebec-io/xebec/store/index"
	"github.com/xebec-io/xebec/store/ring"
)

// overhead is what an attached value costs beside its bytes: the queue's slot and the version that it may
// keep alive.
const overhead = 96

// maxSpared bounds how many values in use one Add passes over, so that a cache full of them does not make the
// applier wait.
const maxSpared = 64

// Cache holds values up to a number of bytes. It is safe for concurrent use.
type Cache struct {
	max int64

	mu    sync.Mutex
	bytes int64
	queue ring.Queue[*index.Version]
}

// New returns a cache for so many bytes; with 0 or less it never holds anything.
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

// Bytes returns how much is held.
func (c *Cache) Bytes() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// Full reports whether new values are about to push old ones out.
func (c *Cache) Full() bool { return c.Bytes() >= c.max-c.max/16 }

func cost(v *index.Version) int64 { return int64(v.Size()) + overhead }
