package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/cache"
	"github.com/xebec-io/xebec/store/index"
	"github.com/xebec-io/xebec/store/lease"
	"github.com/xebec-io/xebec/store/watch"
)

// Defaults for Config.
const (
	DefaultCacheBytes = 64 << 20
	DefaultEventBytes = 32 << 20
)

// Config sets a store's location and memory limits.
type Config struct {
	FS  vfs.FS // nil: the operating system's
	Dir string // created if it does not exist

	CacheBytes int64 // size of the value cache; 0: DefaultCacheBytes, negative: none
	EventBytes int64 // size of the watchers' event buffer; 0: DefaultEventBytes, negative: none

	Logger     *slog.Logger          // nil: discard
	Registerer prometheus.Registerer // nil: no metrics
}

// ErrDamaged means that the data on disk is corrupt or incomplete. The store can be rebuilt from a
// snapshot and the raft log.
var ErrDamaged = errors.New("the database is damaged")

// Store is one member's copy of the replicated state.
type Store struct {
	fs     vfs.FS
	dir    string
	log    *slog.Logger
	cache  *cache.Cache
	leases atomic.Pointer[lease.Table]

	// view is what readers see. It is replaced, never modified.
	view    atomic.Pointer[view]
	events  *watch.Log
	records atomic.Pointer[map[string][]byte] // replaced, never modified

	failure atomic.Pointer[error] // set once, on a disk error or corruption
	failed  chan struct{}         // closed when failure is set

	// mu serializes the writers: applying, restoring, and removing swept keys from the index. It is
	// never held while waiting for a reader.
	mu     sync.Mutex
	writer writer
	marker *atomicfs.Marker // names the directory of the current database
	// retired holds the databases that Restore replaced. Some may still have readers.
	retired []*database
	closed  bool

	unsaved atomic.Int64 // changes since the last checkpoint of the index

	sweeper *sweeper
	metrics *metrics

	syncSeconds prometheus.Histogram
}

// view is the immutable state after one entry.
type view struct {
	state
	db   *database
	keys index.View

	incomplete bool // RecordIncomplete exists
}

// Open opens the store in Config.Dir, or creates an empty one.
func Open(c Config) (*Store, error) {
	s := &Store{
		fs:     c.FS,
		dir:    c.Dir,
		log:    c.Logger,
		cache:  cache.New(bytesOr(c.CacheBytes, DefaultCacheBytes)),
		failed: make(chan struct{}),

		syncSeconds: newSyncSeconds(),
	}
	if s.fs == nil {
		s.fs = vfs.Default
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	if err := s.open(); err != nil {
		return nil, fmt.Errorf("open store %s: %w", c.Dir, nameDamage(err))
	}
	s.events = watch.NewLog(bytesOr(c.EventBytes, DefaultEventBytes), s.writer.revision)
	var err error
	if s.metrics, err = newMetrics(s, c.Registerer); err != nil {
		return nil, errors.Join(fmt.Errorf("open store %s: %w", c.Dir, err), s.release())
	}
	s.sweeper = startSweeper(s)
	return s, nil
}

// nameDamage wraps err in ErrDamaged if it indicates corrupt or missing data.
func nameDamage(err error) error {
	if errors.Is(err, ErrDamaged) {
		return err
	}
	if errors.Is(err, errDamaged) || errors.Is(err, errGone) || pebble.IsCorruptionError(err) || errors.Is(err, fs.ErrNotExist) ||
		errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.EIO) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

func bytesOr(n, standard int64) int64 {
	if n == 0 {
		return standard
	}
	return max(n, 0)
}

// markerName is the name of the marker file that identifies the current database.
const markerName = "current"

// open finds the database, removes the leftovers of an interrupted Restore, and loads the state.
func (s *Store) open() error {
	if err := s.fs.MkdirAll(s.dir, 0o755); err != nil {
		return err
	}
	marker, name, err := atomicfs.LocateMarker(s.fs, s.dir, markerName)
	if err != nil {
		return fmt.Errorf("find the database: %w", err)
	}
	if name == "" {
		name = databaseName(marker.NextIter())
		if err := marker.Move(name); err != nil {
			return errors.Join(fmt.Errorf("name the database: %w", err), marker.Close())
		}
	}
	db, err := s.openNamed(name)
	if err != nil {
		return errors.Join(err, marker.Close())
	}
	l, err := load(db, replayed{})
	if err == nil {
		err = s.Err() // corruption that Pebble found in the background
	}
	if err != nil {
		db.release()
		return errors.Join(err, marker.Close())
	}
	s.install(l)
	s.marker = marker
	return nil
}

const databasePrefix = "db-"

func databaseName(n uint64) string { return fmt.Sprintf("%s%06d", databasePrefix, n) }

// openNamed opens the named database and removes all others in the directory. It syncs the parent
// directories, because a database that vanished in a crash would look like an empty store.
func (s *Store) openNamed(name string) (*database, error) {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, err
	}
	for _, other := range names {
		if strings.HasPrefix(other, databasePrefix) && other != name {
			if err := s.fs.RemoveAll(s.fs.PathJoin(s.dir, other)); err != nil {
				return nil, fmt.Errorf("remove old database %s: %w", other, err)
			}
		}
	}
	db, err := openDatabase(tableFS{s.fs, s.syncSeconds}, s.fs.PathJoin(s.dir, name), s.log, s.fail)
	if err != nil {
		return nil, err
	}
	for _, dir := range []string{s.dir, s.fs.PathDir(s.dir)} {
		if err := syncDir(s.fs, dir); err != nil {
			db.release()
			return nil, err
		}
	}
	return db, nil
}

func syncDir(fs vfs.FS, path string) error {
	dir, err := fs.OpenDir(path)
	if err != nil {
		return fmt.Errorf("sync directory %s: %w", path, err)
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Close flushes everything to disk and ends all watches. It waits for active reads and open
// snapshots.
func (s *Store) Close() error {
	s.sweeper.stop()
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	s.mu.Unlock()
	s.events.Close(kv.ErrStopped)
	s.metrics.unregister()
	return s.release()
}

func (s *Store) release() error {
	db := s.writer.db
	var err error
	if s.Err() == nil {
		if err = db.flush(s.failed); err != nil && s.Err() != nil {
			err = fmt.Errorf("%w: %w", err, s.Err())
		}
	}
	if err == nil && s.unsaved.Load() >= checkpointAtClose {
		err = s.saveIndex()
	}
	db.release()
	for _, db := range append(s.retired, db) {
		<-db.closed
		err = errors.Join(err, db.closeErr)
	}
	return errors.Join(err, s.marker.Close())
}

// Err returns the reason why the store has failed, or nil. A failed store applies no further
// entries and must be reopened.
func (s *Store) Err() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Failed returns a channel that is closed when the store fails, including in the background. Err
// then returns the reason.
func (s *Store) Failed() <-chan struct{} { return s.failed }

// fail records the first failure. Pebble may call it with its lock held, so it must not use the
// database.
func (s *Store) fail(err error) {
	err = nameDamage(err)
	if s.failure.CompareAndSwap(nil, &err) {
		close(s.failed)
	}
}

// acquire returns the newest view and keeps its database open until the caller releases it.
func (s *Store) acquire() (*view, error) {
	for {
		v := s.view.Load()
		if v.db.acquire() {
			return v, nil
		}
		if s.view.Load() == v {
			return nil, kv.ErrStopped
		}
	}
}

// Applied returns the index of the last applied entry. It may go back after a crash, in which case
// the missing entries are replayed from the log.
func (s *Store) Applied() uint64 { return s.view.Load().index }

// Hash returns the applied index and a running hash of everything applied up to it. Two members
// with the same index and different hashes have different data.
func (s *Store) Hash() (index, hash uint64) {
	v := s.view.Load()
	return v.index, v.hash
}

// Position returns the index of the last entry that was applied and the revision after it.
func (s *Store) Position() (index uint64, revision kv.Revision) {
	v := s.view.Load()
	return v.index, v.revision
}

// Revision returns the revision of the last change.
func (s *Store) Revision() kv.Revision { return s.view.Load().revision }

// CompactRevision returns the oldest revision that can be read; 0 if nothing was compacted yet.
func (s *Store) CompactRevision() kv.Revision { return s.view.Load().floor }

// Durable returns the index up to which applied entries are on disk, so that this store no longer
// needs them in the log. Flush advances it to Applied. It returns 0 if the index cannot be read.
func (s *Store) Durable() uint64 {
	v, err := s.acquire()
	if err != nil {
		return 0
	}
	defer v.db.release()
	iterator, err := v.db.NewIter(&pebble.IterOptions{OnlyReadGuaranteedDurable: true})
	if err != nil {
		return 0
	}
	defer iterator.Close()
	if !iterator.SeekGE(keyState) || !bytes.Equal(iterator.Key(), keyState) {
		return 0
	}
	durable, err := parseState(iterator.Value())
	if err != nil {
		return 0
	}
	return durable.index
}

// Flush makes everything durable that was applied before the call.
func (s *Store) Flush() error {
	v, err := s.acquire()
	if err != nil {
		return err
	}
	defer v.db.release()
	return v.db.flush(s.failed)
}

// Size returns the store's size on disk, and how much of that is live data. Unflushed writes are
// counted as if they had been flushed.
func (s *Store) Size() (total, inUse int64) {
	v, err := s.acquire()
	if err != nil {
		return 0, 0
	}
	defer v.db.release()
	m := v.db.Metrics()
	pending := v.db.unflushed()
	tables := int64(m.Total().TablesSize)
	inUse = max(tables-int64(m.Table.Garbage.PointDeletionsBytesEstimate+m.Table.Garbage.RangeDeletionsBytesEstimate), 0) + pending
	return max(int64(m.DiskSpaceUsage()), tables) + pending, inUse
}

// Unflushed returns the bytes that the store has yet to write to its disk.
func (s *Store) Unflushed() int64 { return s.view.Load().db.unflushed() }

// SnapshotBytes estimates the size of a snapshot, which unlike the sstables is not compressed.
func (s *Store) SnapshotBytes() int64 {
	v, err := s.acquire()
	if err != nil {
		return 0
	}
	defer v.db.release()
	levels, _ := v.db.SSTables() // does no I/O
	size := uint64(v.db.unflushed())
	for _, table := range slices.Concat(levels...) {
		size += max(table.Size, table.TableStats.RawKeySize+table.TableStats.RawValueSize) // the stats are 0 briefly after startup
	}
	return int64(size)
}

// Reclaim waits for physical compaction: it returns when the space of everything compacted so far
// can be reused, or when ctx is done.
func (s *Store) Reclaim(ctx context.Context) error {
	if err := s.sweeper.wait(ctx); err != nil {
		return err
	}
	v, err := s.acquire()
	if err != nil {
		return err
	}
	defer v.db.release()
	return v.db.flush(s.failed)
}

// Lease returns the replicated state of a lease, including its keys.
func (s *Store) Lease(id kv.LeaseID) (lease.Lease, bool) { return s.leases.Load().Get(id) }

// Leases returns all leases, without their keys.
func (s *Store) Leases() []lease.Lease { return s.leases.Load().All() }

// Record returns a system record. System records are a small replicated table, separate from the
// key space, for cluster metadata such as the member list.
func (s *Store) Record(name string) ([]byte, bool) {
	value, ok := (*s.records.Load())[name]
	return value, ok
}

// Records iterates over the system records whose names have the prefix, in name order.
func (s *Store) Records(prefix string) iter.Seq2[string, []byte] {
	records := *s.records.Load()
	return func(yield func(string, []byte) bool) {
		for _, name := range slices.Sorted(maps.Keys(records)) {
			if strings.HasPrefix(name, prefix) && !yield(name, records[name]) {
				return
			}
		}
	}
}
