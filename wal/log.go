package wal

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/internal/disk"
)

// Config configures a Log.
type Config struct {
	FS           vfs.FS // nil: the operating system's
	Dir          string // created if it does not exist; must contain nothing else
	SegmentBytes int64  // rotate when a record would make the segment larger; 0: 16 MiB
	Logger       *slog.Logger
	Registerer   prometheus.Registerer
}

const (
	defaultSegmentBytes = 16 << 20
	growBytes           = 256 << 10
	// maxSpares bounds the files kept for recycling, and so the disk space used beyond the log
	// itself.
	maxSpares = 2
	// maxIdleBuffer bounds the staging buffer that is kept between Syncs, so that one huge record
	// does not pin its memory.
	maxIdleBuffer = 4 << 20
)

// ErrClosed is returned by every call after Close.
var ErrClosed = errors.New("the write-ahead log is closed")

// CorruptError reports damage that a crash cannot explain. The data after it may have been
// acknowledged, so the log is not opened. The member must get its data from a backup or from the
// other members.
type CorruptError struct {
	File   string
	Offset int64
	Reason string
}

func (e *CorruptError) Error() string {
	return fmt.Sprintf("write-ahead log is corrupt: %s at offset %d: %s", e.File, e.Offset, e.Reason)
}

// Log is an open write-ahead log. One goroutine calls Append and Sync. Trim may be called
// concurrently with them.
type Log struct {
	cfg     Config
	lock    io.Closer // excludes other processes
	metrics *metrics

	// mu guards the fields below and is held during writes, so a Trim delays a Sync by one
	// fdatasync.
	mu       sync.Mutex
	err      error     // the first failure; never cleared
	segments []segment // from the oldest to the one that writer appends to
	writer   segmentWriter
	synced   vfs.File // records how far the log is synced; see synced.go
	spares   []uint64 // files to recycle, by their former segment numbers
	surplus  []uint64 // files to delete, likewise

	durable state // what a new Open would find
	current state // durable plus everything staged

	staged       []byte // the next record: space for its header, then changes
	stagedNewest uint64 // the highest index among its entries
}

type segment struct {
	number uint64
	newest uint64 // the highest index of an entry in it, ignoring entries before a reset
}

// Open opens or creates the log in cfg.Dir and returns its contents. Everything returned is
// durable, including records that the previous process wrote but did not sync. Damage that a crash
// cannot explain is reported as a *CorruptError.
func Open(cfg Config) (*Log, *Recovered, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	if cfg.SegmentBytes <= 0 {
		cfg.SegmentBytes = defaultSegmentBytes
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	l := &Log{cfg: cfg, metrics: newMetrics(), staged: make([]byte, recordHeaderBytes)}
	recovered, err := l.open()
	if err != nil {
		return nil, nil, fmt.Errorf("open write-ahead log: %w", errors.Join(err, l.closeFiles()))
	}
	return l, recovered, nil
}

func (l *Log) open() (*Recovered, error) {
	if err := disk.MkdirAll(l.cfg.FS, l.cfg.Dir); err != nil {
		return nil, err
	}
	var err error
	if l.lock, err = l.cfg.FS.Lock(l.cfg.FS.PathJoin(l.cfg.Dir, "LOCK")); err != nil {
		return nil, fmt.Errorf("lock %s: %w", l.cfg.Dir, err)
	}
	recovered, err := l.load()
	if err != nil {
		return nil, err
	}
	if err := l.removeSurplus(); err != nil {
		return nil, err
	}
	return recovered, l.metrics.register(l.cfg.Registerer)
}

// Append stages a hard state (nil if unchanged) and consecutive entries. An entry whose index is
// already in the log replaces that entry and all later ones. Nothing is durable before Sync.
//
// Unless the log has failed (see Sync) or is closed, an error means that the entries are out of
// sequence or too large, and nothing was staged.
func (l *Log) Append(hs *raftpb.HardState, entries []*raftpb.Entry) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	if err := l.checkAppend(entries); err != nil {
		return fmt.Errorf("append to write-ahead log: %w", err)
	}
	for _, e := range entries {
		l.staged = appendEntry(l.staged, e)
	}
	if n := len(entries); n > 0 {
		last := entries[n-1].GetIndex()
		l.current.next = last + 1
		l.stagedNewest = max(l.stagedNewest, last)
	}
	if hs != nil {
		l.staged = appendHardState(l.staged, hs)
		l.current.term, l.current.vote, l.current.commit = hs.GetTerm(), hs.GetVote(), hs.GetCommit()
	}
	return nil
}

func (l *Log) checkAppend(entries []*raftpb.Entry) error {
	const maxOverhead = 64 // bytes of an entry or a hard state, excluding the data
	size := len(l.staged) + maxOverhead
	for i, e := range entries {
		if i == 0 {
			if err := l.current.checkEntry(e.GetIndex()); err != nil {
				return err
			}
		} else if e.GetIndex() != entries[i-1].GetIndex()+1 {
			return fmt.Errorf("entry %d follows entry %d", e.GetIndex(), entries[i-1].GetIndex())
		}
		size += len(e.GetData()) + maxOverhead
	}
	if size > maxPayloadBytes {
		return fmt.Errorf("more than %d bytes wait for one Sync", maxPayloadBytes)
	}
	return nil
}

// Sync makes everything staged durable, with one write and one fdatasync. An error is permanent:
// the staged changes may or may not be on disk, and every later call returns that error.
func (l *Log) Sync() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.flush()
}

// Trim discards the entries up to index, which a snapshot covers. term is the term of that entry.
// Segments that contain no other entries are recycled. On return the trim is durable, as is
// everything staged before it. Trimming to an index that is already trimmed does nothing.
func (l *Log) Trim(index, term uint64) error {
	if err := l.trim(index, term); err != nil {
		return err
	}
	return l.removeSurplus()
}

func (l *Log) trim(index, term uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	if index <= l.current.start {
		return nil
	}
	if err := l.current.trim(index, term); err != nil {
		return fmt.Errorf("trim write-ahead log: %w", err)
	}
	l.staged = appendPosition(l.staged, changeTrim, index, term)
	if err := l.flush(); err != nil {
		return err
	}
	return l.fail(l.release())
}

// Reset discards all entries, so that the log continues after the entry with this index and term.
// The caller must have a durable snapshot up to that entry. The hard state is kept. On return the
// reset is durable.
func (l *Log) Reset(index, term uint64) error {
	if err := l.reset(index, term); err != nil {
		return err
	}
	return l.removeSurplus()
}

func (l *Log) reset(index, term uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	if index < l.current.commit {
		return fmt.Errorf("reset write-ahead log to entry %d: entries up to %d are committed", index, l.current.commit)
	}
	l.current.reset(index, term)
	l.staged = appendPosition(l.staged, changeReset, index, term)
	if err := l.flush(); err != nil {
		return err
	}
	for i := range l.segments {
		l.segments[i].newest = 0
	}
	return l.fail(l.release())
}

// Close closes the files. Changes that were staged but not synced are dropped.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(l.err, ErrClosed) {
		return nil
	}
	var err error
	if l.err == nil {
		err = l.synced.Sync()
	}
	l.err = ErrClosed
	l.metrics.unregister(l.cfg.Registerer)
	if err = errors.Join(err, l.closeFiles()); err != nil {
		return fmt.Errorf("close write-ahead log: %w", err)
	}
	return nil
}

func (l *Log) closeFiles() error {
	var errs []error
	if l.writer.file != nil {
		errs = append(errs, l.writer.file.Close())
	}
	if l.synced != nil {
		errs = append(errs, l.synced.Close())
	}
	if l.lock != nil {
		errs = append(errs, l.lock.Close())
	}
	return errors.Join(errs...)
}

// fail records a non-nil err as the log's permanent error, and returns the log's error.
func (l *Log) fail(err error) error {
	if err != nil {
		l.err = fmt.Errorf("write-ahead log: %w", err)
	}
	return l.err
}

// flush writes the staged record.
func (l *Log) flush() error {
	if l.err != nil || len(l.staged) == recordHeaderBytes {
		return l.err
	}
	if !l.writer.empty && l.writer.offset+int64(len(l.staged)) > l.cfg.SegmentBytes {
		if err := l.fail(l.beginSegment()); err != nil {
			return err
		}
	}
	var err error
	if l.staged, err = l.writer.write(l.staged, l.metrics); err != nil {
		return l.fail(err)
	}
	newest := &l.segments[len(l.segments)-1].newest
	*newest = max(*newest, l.stagedNewest)
	if err := l.fail(l.noteSynced()); err != nil {
		return err
	}
	l.durable, l.stagedNewest = l.current, 0
	if cap(l.staged) > maxIdleBuffer {
		l.staged = make([]byte, recordHeaderBytes)
	}
	l.staged = l.staged[:recordHeaderBytes]
	return nil
}

// beginSegment rotates to a new segment, recycling a spare file if there is one. The file is
// initialized and synced before it is renamed, and the rename is durable before a record is
// written. A crash in between leaves a spare file or an empty segment.
func (l *Log) beginSegment() error {
	fs := l.cfg.FS
	number, before := uint64(1), int64(0)
	if n := len(l.segments); n > 0 {
		number, before = l.segments[n-1].number+1, l.writer.offset
	}
	former := number
	if n := len(l.spares); n > 0 {
		former, l.spares = l.spares[n-1], l.spares[:n-1]
	}
	path := fs.PathJoin(l.cfg.Dir, spareName(former))
	file, err := fs.OpenReadWrite(path, diskCategory)
	if err != nil {
		return err
	}
	w, err := l.prepareSegment(file, newSegmentHeader(number, before))
	if err == nil {
		err = fs.Rename(path, fs.PathJoin(l.cfg.Dir, segmentName(number)))
	}
	if err == nil {
		err = disk.SyncDir(fs, l.cfg.Dir)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	old := l.writer.file
	l.writer = w
	l.segments = append(l.segments, segment{number: number})
	if old != nil {
		return old.Close()
	}
	return nil
}

// prepareSegment writes the header and the opening record, a checkpoint of the log's state that
// lets replay start at this segment once the older ones are gone.
func (l *Log) prepareSegment(file vfs.File, header segmentHeader) (segmentWriter, error) {
	w := segmentWriter{file: file, header: header, grow: min(growBytes, l.cfg.SegmentBytes), empty: true}
	info, err := file.Stat()
	if err != nil {
		return w, err
	}
	if w.size = info.Size(); w.size < l.cfg.SegmentBytes {
		// Contiguous blocks make writes faster. If preallocation fails, the writes will still
		// report a full disk.
		if err := file.Preallocate(w.size, l.cfg.SegmentBytes-w.size); err != nil {
			l.cfg.Logger.Debug("no preallocation for the write-ahead log", "segment", header.number, "error", err)
		}
	}
	b := header.append(nil)
	opening := appendOpening(make([]byte, recordHeaderBytes), l.durable)
	seal(opening, header.mark(segmentHeaderBytes))
	_, err = w.writeRaw(append(b, opening...), l.metrics)
	return w, err
}

// release discards the oldest segments whose entries have all been trimmed.
func (l *Log) release() error {
	n := 0
	for ; n < len(l.segments)-1 && l.segments[n].newest <= l.durable.start; n++ {
		if err := l.discard(l.segments[n].number); err != nil {
			return err
		}
	}
	if n == 0 {
		return nil
	}
	l.segments = append(l.segments[:0], l.segments[n:]...)
	// The renames must be durable before a spare file is overwritten.
	return disk.SyncDir(l.cfg.FS, l.cfg.Dir)
}

// discard renames a segment to a spare file. It is recycled, or queued for deletion if it is
// oversized or there are enough spares.
func (l *Log) discard(number uint64) error {
	fs := l.cfg.FS
	path := fs.PathJoin(l.cfg.Dir, segmentName(number))
	info, err := fs.Stat(path)
	if err != nil {
		return err
	}
	if err := fs.Rename(path, fs.PathJoin(l.cfg.Dir, spareName(number))); err != nil {
		return err
	}
	if len(l.spares) >= maxSpares || info.Size() > 2*l.cfg.SegmentBytes {
		l.surplus = append(l.surplus, number)
	} else {
		l.spares = append(l.spares, number)
	}
	return nil
}

// removeSurplus deletes the files that discard has queued. Each deletion takes about 10 ms, so it
// runs without the lock and does not delay Sync. Open deletes any that a crash leaves behind.
func (l *Log) removeSurplus() error {
	l.mu.Lock()
	surplus := l.surplus
	l.surplus = nil
	l.mu.Unlock()
	for _, number := range surplus {
		if err := l.cfg.FS.Remove(l.cfg.FS.PathJoin(l.cfg.Dir, spareName(number))); err != nil {
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.fail(err)
		}
	}
	return nil
}
