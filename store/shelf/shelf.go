// Package shelf is a direct sstable reader: it reads write-once keys from the sstables of a Pebble
// database, bypassing Pebble's read path.
//
// Built without cgo, Pebble allocates memory for every block that it reads. With a large index on
// the heap, garbage-collecting those blocks cost more than all the rest of a read
// (docs/develop/decisions/0003). A write-once key needs no merging of levels, because any sstable that
// contains it has the right value. So a [Cursor] reads the sstable directly, into a few reused
// buffers.
//
// A [Shelf] is not authoritative. It may return a key that has been deleted, and if it does not
// find a key, for any reason, the caller must fall back to the database.
package shelf

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// maxOpen bounds the files that are kept open for later cursors.
const maxOpen = 512

// Shelf tracks the sstables of one database. It is safe for concurrent use.
type Shelf struct {
	fs      vfs.FS
	dir     string
	options sstable.ReaderOptions
	fresh   atomic.Bool // levels is up to date

	mu     sync.Mutex // guards the rest
	levels [][]pebble.SSTableInfo
	open   map[uint64]*table // by file number
}

// table is an open sstable. It is reference-counted, and closes when the shelf and the last cursor
// have released it.
type table struct {
	*sstable.Reader
	users atomic.Int32
}

func (t *table) release() {
	if t.users.Add(-1) == 0 {
		_ = t.Close() // read-only, so the error does not matter
	}
}

// New returns a shelf for the database that is about to be opened with these options. It adds its
// own hooks to their EventListener.
func New(dir string, options *pebble.Options) *Shelf {
	options.EnsureDefaults()
	s := &Shelf{fs: options.FS, dir: dir, options: options.MakeReaderOptions(), open: map[uint64]*table{}}
	listener := options.EventListener
	compacted, deleted := listener.CompactionEnd, listener.TableDeleted
	listener.CompactionEnd = func(info pebble.CompactionInfo) {
		s.fresh.Store(false)
		compacted(info)
	}
	listener.TableDeleted = func(info pebble.TableDeleteInfo) {
		s.mu.Lock()
		s.drop(uint64(info.FileNum)) // an open file would keep its disk space
		s.mu.Unlock()
		s.fresh.Store(false)
		deleted(info)
	}
	return s
}

// Close closes the files. No cursor may be used after it.
func (s *Shelf) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for number := range s.open {
		s.drop(number)
	}
}

func (s *Shelf) drop(number uint64) {
	if t := s.open[number]; t != nil {
		delete(s.open, number)
		t.release()
	}
}

// list returns the sstables of each level in key order. L0 is omitted, because its sstables overlap
// and soon move down.
func (s *Shelf) list(db *pebble.DB) [][]pebble.SSTableInfo {
	var levels [][]pebble.SSTableInfo
	if !s.fresh.Swap(true) {
		levels, _ = db.SSTables() // on error, keep the old list
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(levels) > 0 {
		s.levels = levels[1:]
	}
	return s.levels
}

// locate returns the sstable in the deepest level whose range contains key, or nil. Those above it
// mostly hold tombstones.
func locate(levels [][]pebble.SSTableInfo, key []byte) *pebble.SSTableInfo {
	for _, level := range slices.Backward(levels) {
		i := sort.Search(len(level), func(i int) bool { return bytes.Compare(level[i].Largest.UserKey, key) >= 0 })
		if i < len(level) && bytes.Compare(level[i].Smallest.UserKey, key) <= 0 {
			return &level[i]
		}
	}
	return nil
}

// acquire returns an open table, which the caller releases.
func (s *Shelf) acquire(info *pebble.SSTableInfo) (*table, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.open[uint64(info.BackingSSTNum)]
	if t == nil {
		reader, err := s.openTable(info.BackingSSTNum.String() + ".sst")
		if err != nil {
			return nil, err
		}
		for other := range s.open {
			if len(s.open) < maxOpen {
				break
			}
			s.drop(other)
		}
		t = &table{Reader: reader}
		t.users.Store(1)
		s.open[uint64(info.BackingSSTNum)] = t
	}
	t.users.Add(1)
	return t, nil
}

func (s *Shelf) openTable(name string) (*sstable.Reader, error) {
	file, err := s.fs.Open(s.fs.PathJoin(s.dir, name))
	if err != nil {
		return nil, err
	}
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	reader, err := sstable.NewReader(context.Background(), readable, s.options)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return reader, nil
}
