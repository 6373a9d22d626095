package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/shelf"
)

// database is one Pebble database in a directory of its own. It is counted who uses it: it closes when the
// store has let go of it and the last reader is done, so that Restore can put another in its place at any time.
type database struct {
	*pebble.DB
	shelf *shelf.Shelf
	fs    vfs.FS
	path  string
	log   *slog.Logger
	refs  atomic.Int64
	// indexed is the revision of the checkpoint on disk; 0: there is none. It belongs to who loads the database, then to the
	// sweeper, then to who closes it.
	indexed kv.Revision
	// versions are how many the last checkpoint has that was written since the database was opened.
	versions atomic.Int64

	// garbage is about how many bytes of the history are deleted but still in tables. It belongs to the sweeper.
	garbage int64

	written atomic.Int64 // bytes of all batches since the database was opened
	flushed atomic.Int64 // how many of them are in tables, about

	closed   chan struct{} // closed once the files are
	closeErr error         // may be read after that
	obsolete atomic.Bool   // remove the directory after closing
}

// splitHistory has Pebble begin a new file where the history ends. The history only grows at its end, so its files
// then never overlap and mostly move down the levels as they are; the few other keys, which are written again
// and again, would otherwise be in every file and drag all of the history through every compaction.
func splitHistory(start []byte) (pebble.SpanPolicy, []byte, error) {
	policy := pebble.SpanPolicy{DisableValueSeparationBySuffix: true}
	if len(start) > 0 && start[0] > prefixHistory {
		return policy, nil, nil
	}
	return policy, []byte{prefixHistory + 1}, nil
}

// The database's memory. The cache of values serves most reads, so the one of blocks is small. Pebble takes two memtables off its size.
const (
	memTableBytes   = 8 << 20
	blockCacheBytes = 2*memTableBytes + 4<<20
)

func openDatabase(fs vfs.FS, path string, log *slog.Logger, failed func(error)) (*database, error) {
	d := &database{fs: fs, path: path, log: log, closed: make(chan struct{})}
	blocks := pebble.NewCache(blockCacheBytes)
	defer blocks.Unref()
	var flushing int64 // Pebble runs one flush at a time
	options := &pebble.Options{
		FS:                 tableFS{fs},
		Cache:              blocks,
		DisableWAL:         true, // the raft log is the log
		FormatMajorVersion: pebble.FormatTableFormatV6,
		MemTableSize:       memTableBytes,
		Logger:             pebbleLogger{log},
		EventListener: &pebble.EventListener{
			BackgroundError: failed,
			FlushBegin:      func(pebble.FlushInfo) { flushing = d.written.Load() },
			FlushEnd:        func(pebble.FlushInfo) { d.flushed.Store(flushing) }, // after a failed one nobody asks any more
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				failed(fmt.Errorf("%w: %s: %w", ErrDamaged, info.Path, info.Details))
			},
		},
	}
	// Pebble stops all writes while so many memtables wait for the disk, however little is in them. With its own limit of two, a flush that is asked for
	// during another one does that.
	options.MemTableStopWritesThreshold = 4
	options.Experimental.SpanPolicyFunc = splitHistory
	// Pebble moves a table to the next level without writing it again only if it goes alone. So a memtable's history becomes one table, which
	// leaves before the next one comes.
	options.L0CompactionThreshold = 1
	for level := range options.TargetFileSizes {
		options.TargetFileSizes[level] = memTableBytes
	}
	options.TargetFileSizes[0] += memTableBytes / 4 // large values take more room in a table than in memory
	d.shelf = shelf.New(path, options)
	var err error
	if d.DB, err = pebble.Open(path, options); err != nil {
		if damage := checkOptions(path, options); damage != nil {
			err = damage
		}
		return nil, fmt.Errorf("open database %s: %w", path, err)
	}
	d.refs.Store(1)
	return d, nil
}

// checkOptions looks whether Pebble's file of options is damaged: a text without a checksum. What Pebble compares with it never changes here.
func checkOptions(path string, options *pebble.Options) error {
	found, err := pebble.Peek(path, options.FS)
	if err != nil || found.OptionsFilename == "" {
		return nil // something else is wrong, and Pebble has said what
	}
	file, err := options.FS.Open(found.OptionsFilename)
	if err != nil {
		return err
	}
	defer file.Close()
	text, err := io.ReadAll(file)
	if err != nil {
		return err
	}
	if err := options.CheckCompatibility(path, string(text)); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, found.OptionsFilename, err)
	}
	return nil
}

// unflushed returns the bytes that are only in memory. What Pebble has reserved for them is much more while there are few.
func (d *database) unflushed() int64 { return max(d.written.Load()-d.flushed.Load(), 0) }

// acquire keeps the database open until release. It fails if it is closed or about to be.
func (d *database) acquire() bool {
	for {
		n := d.refs.Load()
		if n == 0 {
			return false
		}
		if d.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

func (d *database) release() {
	if d.refs.Add(-1) > 0 {
		return
	}
	d.closeErr = d.DB.Close()
	d.shelf.Close()
	if d.obsolete.Load() {
		d.closeErr = errors.Join(d.closeErr, d.fs.RemoveAll(d.path))
	}
	close(d.closed)
}

// flush makes everything in the database durable. Pebble tries forever to write what the disk refuses, so it gives up once the
// store is known to have failed.
func (d *database) flush(failed <-chan struct{}) error {
	done, err := d.AsyncFlush()
	if err != nil {
		return fmt.Errorf("flush database: %w", err)
	}
	select {
	case <-done:
		return nil
	case <-failed:
		return errors.New("flush database: the disk has failed")
	}
}

// wasteful reports whether so much of the tables is garbage that it pays to write the rest again: a quarter.
func (d *database) wasteful() bool {
	const negligible = 1 << 20
	return d.garbage > negligible && d.garbage > d.Metrics().Total().TablesSize/4
}

// rewrite has the tables of the history up to a revision written without what was deleted. Left to itself Pebble does that only when further writes
// push it, which on a full disk never come. For the same reason it goes table by table: each gives its room back before the next needs any.
func (d *database) rewrite(ctx context.Context, upTo kv.Revision) error {
	levels, err := d.SSTables()
	if err != nil {
		return err
	}
	from, last := historyKey(0), historyKey(upTo+1)
	ends := [][]byte{last}
	for _, table := range slices.Concat(levels...) {
		if end := table.Largest.UserKey; bytes.Compare(from, end) < 0 && bytes.Compare(end, last) < 0 {
			ends = append(ends, end)
		}
	}
	slices.SortFunc(ends, bytes.Compare)
	for _, end := range slices.CompactFunc(ends, bytes.Equal) {
		if err := d.Compact(ctx, from, end, false); err != nil {
			return fmt.Errorf("rewrite tables: %w", err)
		}
		from = end
	}
	return nil
}

// pebbleLogger passes on what Pebble reports. Its everyday messages are for those who debug it.
type pebbleLogger struct{ log *slog.Logger }

func (l pebbleLogger) Infof(format string, args ...any) {
	l.log.Debug("database", "message", fmt.Sprintf(format, args...))
}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("database", "message", fmt.Sprintf(format, args...))
}

// Fatalf must not return. What Pebble calls fatal is a broken invariant or a commit of which it does not know how far it got:
// going on could corrupt, while after a restart the raft log repairs whatever is missing.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	message := fmt.Sprintf(format, args...)
	l.log.Error("database failed", "message", message)
	panic("store: database failed: " + message)
}
