package shelf

import (
	"bytes"
	"context"
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
)

// Cursor looks up keys in ascending order. It is not safe for concurrent use.
type Cursor struct {
	shelf   *Shelf
	levels  [][]pebble.SSTableInfo
	buffers *buffers

	at       *pebble.SSTableInfo // the sstable of the last lookup
	table    *table              // nil if that sstable cannot be read
	iterator sstable.Iterator
	found    bool // the iterator is positioned at the last key
	small    bool // and its value is not large
}

type buffers struct{ *block.BufferPool }

var idleBuffers = sync.Pool{New: func() any {
	const atOnce = 6 // two index levels and a data block, each also in compressed form
	b := &buffers{new(block.BufferPool)}
	b.Init(atOnce)
	runtime.AddCleanup(b, (*block.BufferPool).Release, b.BufferPool) // with cgo, this memory is not garbage-collected
	return b
}}

// Cursor returns a cursor on the shelf's database, which must be open. The caller must close it.
func (s *Shelf) Cursor(db *pebble.DB) Cursor {
	return Cursor{shelf: s, levels: s.list(db), buffers: idleBuffers.Get().(*buffers)}
}

// Get returns the value of a key, which is valid until the next call. It returns false if the
// caller must fall back to the database. next is a hint that few or no keys lie between this key
// and the last.
func (c *Cursor) Get(key []byte, next bool) ([]byte, bool) {
	if !c.found || bytes.Compare(key, c.at.Largest.UserKey) > 0 {
		c.found = false
		c.move(locate(c.levels, key))
	}
	if c.table == nil {
		return nil, false
	}
	pair := seek(c.iterator.SeekGE, key, c.found && (next || c.small))
	if pair == nil || pair.Kind() != pebble.InternalKeyKindSet || !bytes.Equal(pair.K.UserKey, key) {
		c.found = false
		return nil, false
	}
	value, _, err := pair.Value(nil)
	c.found, c.small = err == nil, len(value) < largeValue
	return value, err == nil
}

// largeValue is the size from which a block holds only a few values. Seeking forward from the
// current position saves a read of the sstable's index, but starts with a few single steps, and
// among large values each of those would read a block.
const largeValue = 1 << 10

// seek calls SeekGE. It is generic because the type of the flags is internal to Pebble.
func seek[Flags interface{ EnableTrySeekUsingNext() Flags }, Pair any](seekGE func([]byte, Flags) Pair, key []byte, onward bool) Pair {
	var flags Flags
	if onward {
		flags = flags.EnableTrySeekUsingNext()
	}
	return seekGE(key, flags)
}

// move switches to another sstable, or to none.
func (c *Cursor) move(to *pebble.SSTableInfo) {
	if to == c.at {
		return
	}
	if c.table != nil {
		_ = c.iterator.Close() // failed reads have already fallen back to the database
		c.table.release()
	}
	c.at, c.table, c.iterator = to, nil, nil
	if to == nil {
		return
	}
	t, err := c.shelf.acquire(to)
	if err != nil {
		return // usually it was compacted away after the list was made
	}
	c.iterator, err = t.NewPointIter(context.Background(), sstable.IterOptions{
		FilterBlockSizeLimit: sstable.NeverUseFilterBlock,
		Env:                  sstable.ReadEnv{Block: block.ReadEnv{BufferPool: c.buffers.BufferPool}},
		ReaderProvider:       sstable.MakeTrivialReaderProvider(t.Reader),
	})
	if err != nil {
		t.release()
		return
	}
	c.table = t
}

// Close releases the sstable and the buffers.
func (c *Cursor) Close() {
	c.move(nil)
	idleBuffers.Put(c.buffers)
}
