package wal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/xebec-io/xebec/internal/disk"
)

// load reads the log from disk and positions the Log after its last record.
func (l *Log) load() (*Recovered, error) {
	fs := l.cfg.FS
	numbers, spares, err := listSegments(fs, l.cfg.Dir)
	if err != nil {
		return nil, err
	}
	var synced position
	if l.synced, synced, err = openSynced(fs, l.cfg.Dir); err != nil {
		return nil, err
	}
	if synced.segment > 0 && (len(numbers) == 0 || numbers[len(numbers)-1] < synced.segment) {
		return nil, &CorruptError{File: fs.PathJoin(l.cfg.Dir, segmentName(synced.segment)), Reason: "the segment is gone"}
	}
	for _, name := range spares {
		if err := fs.Remove(fs.PathJoin(l.cfg.Dir, name)); err != nil {
			return nil, err
		}
	}
	if len(numbers) == 0 {
		l.current = state{next: 1}
		l.durable = l.current
		return &Recovered{}, l.beginSegment()
	}
	// A crash while segments were being released may leave any subset of them. Segments before a
	// gap are treated as such leftovers. If they were needed, the replay reports missing entries.
	first := len(numbers) - 1
	for first > 0 && numbers[first-1]+1 == numbers[first] {
		first--
	}
	leftovers, numbers := numbers[:first], numbers[first:]

	var log replay
	newest, err := l.replaySegments(numbers, &log, synced)
	if err != nil {
		return nil, err
	}
	recovered, err := log.recovered()
	if err != nil {
		return nil, &CorruptError{File: fs.PathJoin(l.cfg.Dir, segmentName(numbers[0])), Reason: err.Error()}
	}
	l.durable, l.current = log.state, log.state
	for i, number := range numbers {
		l.segments = append(l.segments, segment{number: number, newest: log.newest[i]})
	}
	if err := l.resume(newest); err != nil {
		return nil, err
	}
	for _, number := range leftovers {
		if err := fs.Remove(fs.PathJoin(l.cfg.Dir, segmentName(number))); err != nil {
			return nil, err
		}
	}
	return recovered, l.release()
}

// replaySegments replays all records of the given consecutive segments. It returns the reader of
// the newest one, with its file closed.
func (l *Log) replaySegments(numbers []uint64, log *replay, synced position) (*segmentReader, error) {
	var before *segmentReader
	for i, number := range numbers {
		r, err := openSegment(l.cfg.FS, l.cfg.Dir, number)
		if err != nil {
			return nil, err
		}
		if before != nil && r.header.before != before.offset {
			err = before.corrupt(fmt.Sprintf("%v, but the next segment says that there are records up to %d", before.end, r.header.before))
		}
		if err == nil {
			err = r.replay(log)
		}
		if err == nil && len(log.newest) != i+1 {
			err = r.corrupt(fmt.Sprintf("%v, where the segment's opening was synced before it got its name", r.end))
		}
		if err == nil && i == len(numbers)-1 {
			err = l.checkTail(r, synced)
		}
		if err = errors.Join(err, r.file.Close()); err != nil {
			return nil, err
		}
		before = r
	}
	return before, nil
}

// replay applies records up to the first that is missing or damaged, and sets r.end to the reason.
func (r *segmentReader) replay(log *replay) error {
	for {
		offset := r.offset
		record, err := r.next()
		if errors.As(err, &r.end) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := log.apply(record[recordHeaderBytes:]); err != nil {
			return &CorruptError{File: r.name, Offset: offset, Reason: err.Error()}
		}
		r.last, r.lastOffset = record, offset
	}
}

// checkTail distinguishes a torn write from corruption at the end of the newest segment. A record
// is written only after the previous one was synced. So a missing or damaged record may have been
// acknowledged if another record follows it, or if it lies before the synced position. Otherwise it
// is the remains of the last write before a crash, and was never acknowledged.
func (l *Log) checkTail(r *segmentReader, synced position) error {
	if r.header.number == synced.segment && r.offset < synced.offset {
		return r.corrupt(fmt.Sprintf("%v, but the log was synced up to offset %d", r.end, synced.offset))
	}
	mark, err := r.findMark()
	if err != nil {
		return err
	}
	if mark != 0 {
		return r.corrupt(fmt.Sprintf("%v, but a later record begins at offset %d", r.end, mark))
	}
	if r.end != noRecord {
		l.cfg.Logger.Warn("cut a torn record off the write-ahead log", "file", r.name, "offset", r.offset)
	}
	return nil
}

// resume positions the writer after the last record and makes the recovered data durable.
//
// The previous process may have died between its write and its sync, or its sync may have failed.
// The last record is then in the page cache, possibly marked clean, but not on disk. Rewriting the
// same bytes in place dirties the pages, so that the next sync really persists them.
func (l *Log) resume(r *segmentReader) error {
	file, err := l.cfg.FS.OpenReadWrite(r.name, diskCategory)
	if err != nil {
		return err
	}
	l.writer = segmentWriter{
		file: file, header: r.header, offset: r.offset, size: r.size,
		grow: min(growBytes, l.cfg.SegmentBytes), empty: r.lastOffset == segmentHeaderBytes,
	}
	// Recovered entries alias the record, and a vfs.File may modify the buffer that it writes.
	if _, err := file.WriteAt(slices.Clone(r.last), r.lastOffset); err != nil {
		return err
	}
	if err := file.SyncData(); err != nil {
		return err
	}
	if err := errors.Join(l.noteSynced(), l.synced.Sync()); err != nil {
		return err
	}
	return disk.SyncDir(l.cfg.FS, l.cfg.Dir)
}
