package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/shelf"
)

// database is one Pebble database in its own directory. It is reference-counted and closes when the
// store and the last reader have released it, so Restore can replace it at any time.
type database struct {
	*pebble.DB
	shelf *shelf.Shelf
	fs    tableFS
	path  string
	log   *slog.Logger
	refs  atomic.Int64
	// indexed is the revision of the checkpoint on disk, or 0 if there is none. It is owned by the
	// goroutine that loads the database, then by the sweeper, and finally by Close.
	indexed kv.Revision
	// versions is the number of versions in the last checkpoint written since the database was
	// opened.
	versions atomic.Int64

	// garbage estimates the bytes of history that are deleted but still in sstables. It is owned by
	// the sweeper.
	garbage int64

	written atomic.Int64 // bytes of all batches since the database was opened
	flushed atomic.Int64 // approximately how many of those are in sstables

	early earlyFlush

	tableOptions sstable.WriterOptions // for sstables that the database can ingest

	closed   chan struct{} // closed once the database is closed
	closeErr error         // valid after that
	obsolete atomic.Bool   // remove the directory after closing
}

// splitHistory makes Pebble start a new sstable at the end of the history's key range. The history
// is append-only, so its sstables then never overlap and mostly move down the levels without being
// rewritten. Otherwise the few other keys, which are overwritten constantly, would be in every
// sstable and pull the whole history into every Pebble compaction.
func splitHistory(start []byte) (pebble.SpanPolicy, []byte, error) {
	policy := pebble.SpanPolicy{DisableValueSeparationBySuffix: true}
	if len(start) > 0 && start[0] > prefixHistory {
		return policy, nil, nil
	}
	return policy, []byte{prefixHistory + 1}, nil
}

// Pebble's memory limits. The value cache serves most reads, so the block cache is small. Pebble
// deducts two memtables from the block cache's size.
const (
	memTableBytes   = 8 << 20
	blockCacheBytes = 2*memTableBytes + 4<<20
)

func openDatabase(fs tableFS, path string, log *slog.Logger, failed func(error)) (*database, error) {
	d := &database{fs: fs, path: path, log: log, closed: make(chan struct{})}
	blocks := pebble.NewCache(blockCacheBytes)
	defer blocks.Unref()
	var flushing int64 // Pebble runs one flush at a time
	options := &pebble.Options{
		FS:                 fs,
		Cache:              blocks,
		DisableWAL:         true, // the raft log serves as the WAL
		FormatMajorVersion: pebble.FormatTableFormatV6,
		MemTableSize:       memTableBytes,
		Logger:             pebbleLogger{log},
		EventListener: &pebble.EventListener{
			BackgroundError: failed,
			FlushBegin:      func(pebble.FlushInfo) { flushing = d.written.Load() },
			FlushEnd: func(info pebble.FlushInfo) { // irrelevant after a failed flush
				d.flushed.Store(flushing)
				d.early.count(info.Output, 1)
			},
			CompactionEnd: d.early.compacted,
			TableIngested: d.early.ingested,
			DataCorruption: func(info pebble.DataCorruptionInfo) {
				failed(fmt.Errorf("%w: %s: %w", ErrDamaged, info.Path, info.Details))
			},
		},
	}
	// Pebble stalls writes while the memtables have this multiple of MemTableSize. With its default
	// of two, a flush requested during another flush causes a stall.
	options.MemTableStopWritesThreshold = 4
	options.Experimental.SpanPolicyFunc = splitHistory
	// Pebble moves an sstable to the next level without rewriting it only if it is the compaction's
	// sole input. So a memtable's history is flushed to one sstable, which leaves L0 before the
	// next arrives.
	options.L0CompactionThreshold = 1
	for level := range options.TargetFileSizes {
		options.TargetFileSizes[level] = memTableBytes
	}
	options.TargetFileSizes[0] += memTableBytes / 4 // large values take more space in an sstable
	d.shelf = shelf.New(path, options)
	var err error
	if d.DB, err = pebble.Open(path, options); err != nil {
		if damage := checkOptions(path, options); damage != nil {
			err = damage
		}
		return nil, fmt.Errorf("open database %s: %w", path, err)
	}
	d.early.tables.Store(d.Metrics().Total().TablesSize)
	d.tableOptions = options.MakeWriterOptions(len(options.Levels)-1, d.TableFormat())
	d.refs.Store(1)
	return d, nil
}

// checkOptions checks whether Pebble's OPTIONS file, which has no checksum, is damaged. The options
// that Pebble compares with it never change here, so a mismatch means damage.
func checkOptions(path string, options *pebble.Options) error {
	found, err := pebble.Peek(path, options.FS)
	if err != nil || found.OptionsFilename == "" {
		return nil // a different problem, which Pebble's own error describes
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

// unflushed returns the bytes that are only in memtables. Pebble's own figure is the reserved
// memory, which is much larger while they are nearly empty.
func (d *database) unflushed() int64 { return max(d.written.Load()-d.flushed.Load(), 0) }

// acquire takes a reference, which keeps the database open until release. It fails if the database
// is closed or closing.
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

// flush makes everything in the database durable. Pebble retries a failing flush forever, so flush
// gives up once the store has failed.
func (d *database) flush(failed <-chan struct{}) error {
	done, err := d.AsyncFlush()
	if err != nil {
		return fmt.Errorf("flush database: %w", err)
	}
	select {
	case <-done:
		return nil
	case <-failed:
		return errors.New("flush database: the store has failed")
	}
}

// wasteful reports whether enough of the sstables is garbage, over a quarter, to justify a rewrite.
func (d *database) wasteful() bool {
	const negligible = 1 << 20
	return d.garbage > negligible && d.garbage > d.Metrics().Total().TablesSize/4
}

// rewrite runs a manual Pebble compaction on the history up to a revision, to drop deleted data.
// Pebble does that by itself only under further writes, which never come on a full disk. For the
// same reason it compacts one sstable at a time, so that each frees its space before the next needs
// any.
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

// pebbleLogger adapts a slog.Logger for Pebble. Pebble's info messages are logged at debug level.
type pebbleLogger struct{ log *slog.Logger }

func (l pebbleLogger) Infof(format string, args ...any) {
	l.log.Debug("database", "message", fmt.Sprintf(format, args...))
}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("database", "message", fmt.Sprintf(format, args...))
}

// Fatalf must not return. Pebble calls it for a broken invariant or a commit with an unknown
// outcome. Continuing could corrupt data, whereas after a restart the raft log restores whatever is
// missing.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	message := fmt.Sprintf(format, args...)
	if strings.Contains(message, syscall.ENOSPC.Error()) || strings.Contains(message, syscall.EDQUOT.Error()) {
		// This is no bug, so a stack trace would mislead. The message has the file's path.
		fmt.Fprintln(os.Stderr, "xebec: the store's disk is full; free some space on it:", message)
		os.Exit(1)
	}
	l.log.Error("database failed", "message", message)
	panic("store: database failed: " + message)
}
