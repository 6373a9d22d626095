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

// Cursor looks keys up, in ascending order. One goroutine at a time may use it.
type Cursor struct {
	shelf   *Shelf
	levels  [][]pebble.SSTableInfo
	buffers *buffers

	at       *pebble.SSTableInfo // where the last key was looked for
	table    *table              // nil if that cannot be read
	iterator sstable.Iterator
	found    bool // the iterator stands at the last key
	small    bool // and its value is not large
}

type buffers struct{ *block.BufferPool }

var idleBuffers = sync.Pool{New: func() any {
	const atOnce = 6 // two levels of the index and the data, each also compressed
	b := &buffers{new(block.BufferPool)}
	b.Init(atOnce)
	runtime.AddCleanup(b, (*block.BufferPool).Release, b.BufferPool) // in a program with C their memory is not Go's
	return b
}}

// Cursor returns one for the shelf's database, which must be open. The caller closes it.
func (s *Shelf) Cursor(db *pebble.DB) Cursor {
	return Cursor{shelf: s, levels: s.list(db), buffers: idleBuffers.Get().(*buffers)}
}

// Get returns the value of a key, which is valid until the next call, or false if the database has to be asked.
// With next the caller knows that few keys, if any, lie between this one and the last.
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

// largeValue is the size from which a block holds only a few values. To search onward saves a read of the table's index, but
// begins with some single steps, and among large values each of those would read a block.
const largeValue = 1 << 10

// seek calls SeekGE, the type of whose flags has no name outside of Pebble.
func seek[Flags interface{ EnableTrySeekUsingNext() Flags }, Pair any](seekGE func([]byte, Flags) Pair, key []byte, onward bool) Pair {
	var flags Flags
	if onward {
		flags = flags.EnableTrySeekUsingNext()
	}
	return seekGE(key, flags)
}

// move leaves the present table for another one, or none.
func (c *Cursor) move(to *pebble.SSTableInfo) {
	if to == c.at {
		return
	}
	if c.table != nil {
		_ = c.iterator.Close() // the database was asked for what could not be read
		c.table.release()
	}
	c.at, c.table, c.iterator = to, nil, nil
	if to == nil {
		return
	}
	t, err := c.shelf.acquire(to)
	if err != nil {
		return // mostly it was rewritten since the list was made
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

// Close gives back the table and the buffers.
func (c *Cursor) Close() {
	c.move(nil)
	idleBuffers.Put(c.buffers)
}
