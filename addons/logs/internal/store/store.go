// Package store keeps one node's log lines in a Pebble database.
//
// [Store.Append] commits lines together with the cursors that say how far their sources have been
// read, in one synced batch. After a crash the two therefore agree, and no line is lost or stored
// twice. [Store.Search] returns lines in the order of their times, and [Store.Scan] in the order of
// their positions, which number the lines as they were appended.
//
// Lines are kept in chunks. A chunk has consecutive lines of one stream, sorted by time. Its ID is
// the time of its first line and the position of its last, both as big-endian numbers.
//
//	c NAME       a cursor
//	d ID         the chunk: its stream in JSON, and its lines
//	i ID         the time of its last line, the hash of its stream, and a Bloom filter of its text
//	l            the last position
//	p POSITION   the time of its first line, and the hash of its stream
//
// Each prefix grows at its end and is trimmed at its start, so compactions rewrite little.
//
// # Example: a search
//
// A search is a k-way merge that reads a chunk only when it may have the next line. Chunk A has
// lines at the seconds 1, 4 and 9, B at 2 and 3, and C at 12. Oldest first:
//
//	next line in memory   next in the index   step
//	none                  A, from 1           read A
//	1                     B, from 2           return 1
//	4                     B, from 2           read B
//	2                     C, from 12          return 2 and 3, free B, return 4 and 9, free A
//	none                  C, from 12          read C, return 12
//
// Newest first, the order of the index does not tell how late the remaining chunks end. A chunk
// spans at most ten seconds, so 12 is returned once the index is at A, which ends by 11.
package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sys/unix"
)

// The key prefixes.
const (
	cursorPrefix   = 'c'
	dataPrefix     = 'd'
	indexPrefix    = 'i'
	lastKey        = 'l'
	positionPrefix = 'p'
)

const (
	memTableBytes = 4 << 20
	cacheBytes    = 16 << 20 // Pebble counts the memtables against it.
)

// Errors that callers decide by.
var (
	ErrDiskFull = errors.New("the node's disk is nearly full, so new lines are not stored")
	errClosed   = errors.New("the log store is closed")
)

// Config describes a store.
type Config struct {
	Dir      string
	MaxBytes int64
	MaxAge   time.Duration
	// MinFreeBytes is the free space below which Append stores no lines. Pebble ends the process
	// if it cannot write its log, and searches would end with it.
	MinFreeBytes int64
	Logger       *slog.Logger
}

// Store is safe for concurrent use.
type Store struct {
	Config
	db   *pebble.DB
	held atomic.Int64 // bytes of chunks that searches have in memory

	open   sync.RWMutex // held for reading while db is in use; guards closed
	closed bool

	appending sync.Mutex // serializes Append
	end       atomic.Pointer[end]
}

// end is the last position, and a channel that is closed when there is a later one.
type end struct {
	position uint64
	moved    chan struct{}
}

// Open opens or creates a store.
func Open(c Config) (*Store, error) {
	if err := errors.Join(os.MkdirAll(c.Dir, 0o700), os.Chmod(c.Dir, 0o700)); err != nil {
		return nil, fmt.Errorf("open the log store: %w", err)
	}
	options := &pebble.Options{
		CacheSize: cacheBytes, MemTableSize: memTableBytes, MemTableStopWritesThreshold: 3,
		FormatMajorVersion: pebble.FormatTableFormatV6, Logger: pebbleLogger{c.Logger},
		// With one table per prefix and flush, most tables move down without being rewritten.
		L0CompactionThreshold: 1,
	}
	options.Experimental.SpanPolicyFunc = func(start []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
		if len(start) > 0 {
			end = []byte{start[0] + 1}
		}
		return pebble.SpanPolicy{}, end, nil
	}
	for level := range options.Levels {
		options.Levels[level].BlockSize = 32 << 10
		options.TargetFileSizes[level] = 2 * memTableBytes
	}
	db, err := pebble.Open(c.Dir, options)
	if err != nil {
		return nil, fmt.Errorf("open the log store in %s: %w", c.Dir, err)
	}
	s := &Store{Config: c, db: db}
	value, err := s.get([]byte{lastKey})
	if err == nil && value == nil {
		// Positions start at the time, so that a store that was deleted does not repeat them.
		value = binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixMicro()))
		err = db.Set([]byte{lastKey}, value, pebble.Sync)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open the log store in %s: %w", c.Dir, err), db.Close())
	}
	s.end.Store(&end{binary.BigEndian.Uint64(value), make(chan struct{})})
	return s, nil
}

// Close waits for the calls in progress, and closes the database.
func (s *Store) Close() error {
	s.open.Lock()
	defer s.open.Unlock()
	s.closed = true
	return s.db.Close()
}

// use runs f while the database is open.
func (s *Store) use(f func() error) error {
	s.open.RLock()
	defer s.open.RUnlock()
	if s.closed {
		return errClosed
	}
	return f()
}

// get returns a copy of a key's value, or nil.
func (s *Store) get(key []byte) ([]byte, error) {
	value, closer, err := s.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer closer.Close()
	return append([]byte{}, value...), nil
}

// Append stores lines and sets cursors, atomically and durably. A nil value deletes a cursor.
func (s *Store) Append(runs []Run, cursors map[string][]byte) error {
	if len(runs) > 0 {
		if err := s.CheckDisk(); err != nil {
			return err
		}
	}
	s.appending.Lock()
	defer s.appending.Unlock()
	return s.use(func() error {
		batch := s.db.NewBatch()
		defer batch.Close()
		// Writes to a batch without an index cannot fail.
		old := s.end.Load()
		position := old.position
		for _, run := range runs {
			for c := range run.chunks() {
				position += uint64(c.lines)
				id := chunkID{c.first, position}
				_ = batch.Set(id.key(dataPrefix), c.data, nil)
				_ = batch.Set(id.key(indexPrefix), append(summary(c.last, c.stream), c.filter...), nil)
				_ = batch.Set(numberKey(positionPrefix, position), summary(c.first, c.stream), nil)
			}
		}
		_ = batch.Set([]byte{lastKey}, binary.BigEndian.AppendUint64(nil, position), nil)
		for name, value := range cursors {
			if key := append([]byte{cursorPrefix}, name...); value == nil {
				_ = batch.Delete(key, nil)
			} else {
				_ = batch.Set(key, value, nil)
			}
		}
		if err := batch.Commit(pebble.Sync); err != nil {
			return fmt.Errorf("store log lines: %w", err)
		}
		if position > old.position {
			s.end.Store(&end{position, make(chan struct{})})
			close(old.moved)
		}
		return nil
	})
}

// CheckDisk returns ErrDiskFull while Append would.
func (s *Store) CheckDisk() error {
	var fs unix.Statfs_t
	if err := unix.Statfs(s.Dir, &fs); err != nil {
		return fmt.Errorf("measure the free space of %s: %w", s.Dir, err)
	}
	if int64(fs.Bavail)*int64(fs.Bsize) < s.MinFreeBytes {
		return ErrDiskFull
	}
	return nil
}

// Cursors returns the cursors whose names start with prefix, which must not be empty.
func (s *Store) Cursors(prefix string) (map[string][]byte, error) {
	cursors := map[string][]byte{}
	lower, upper := append([]byte{cursorPrefix}, prefix...), append([]byte{cursorPrefix}, prefix...)
	upper[len(upper)-1]++
	return cursors, s.iterate(lower, upper, func(it *pebble.Iterator) error {
		for it.First(); it.Valid(); it.Next() {
			cursors[string(it.Key()[1:])] = append([]byte{}, it.Value()...)
		}
		return nil
	})
}

// iterate runs f with an iterator over a range of keys.
func (s *Store) iterate(lower, upper []byte, f func(*pebble.Iterator) error) error {
	return s.use(func() error {
		it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
		if err != nil {
			return err
		}
		return errors.Join(f(it), it.Close())
	})
}

// End returns the position of the last line.
func (s *Store) End() uint64 { return s.end.Load().position }

// Await returns when there is a line after the position, or when ctx ends.
func (s *Store) Await(ctx context.Context, position uint64) {
	if end := s.end.Load(); end.position <= position {
		select {
		case <-end.moved:
		case <-ctx.Done():
		}
	}
}

// pebbleLogger passes on Pebble's errors.
type pebbleLogger struct{ log *slog.Logger }

func (pebbleLogger) Infof(string, ...any) {}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("log store failed", "err", fmt.Sprintf(format, args...))
}

// Fatalf must not return. After the restart, the cursors say what has to be read again.
func (pebbleLogger) Fatalf(format string, args ...any) {
	panic("log store failed: " + fmt.Sprintf(format, args...))
}
