package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"go.etcd.io/raft/v3"
)

const (
	// Small segments are merged once they reach mergeBytes or span mergeInterval.
	mergeBytes    = 8 << 20
	mergeInterval = 5 * time.Minute
	// checkpointInterval is the time between two checkpoints.
	checkpointInterval = 10 * time.Second
)

// writeLog archives all applied entries that follow the end of the log.
func (s *session) writeLog(ctx context.Context) error {
	for {
		asked := time.Now()
		entries, revision, err := s.cfg.Source.EntriesAfter(ctx, s.written.Index)
		if errors.Is(err, raft.ErrCompacted) {
			if s.skipToSnapshot(ctx) {
				continue
			}
			return errCompacted(s.written.Index)
		}
		if err != nil {
			return err
		}
		if len(entries) > 0 {
			if err := s.writeBatch(ctx, &Batch{Entries: entries, Revision: int64(revision), Time: time.Now()}); err != nil {
				return err
			}
		}
		if len(entries) == 0 || revision > 0 {
			s.polled = asked
			s.update()
			return nil
		}
	}
}

func errCompacted(index uint64) error {
	return fmt.Errorf("the member no longer has the entries after %d: waiting for a new snapshot", index)
}

// skipToSnapshot handles entries that the member has discarded, as at the start of a new archive or
// after a long outage of the target. The log continues after a snapshot that is being uploaded, or
// the entries would be discarded again before the upload ends. It returns false if there is no such
// snapshot yet.
func (s *session) skipToSnapshot(ctx context.Context) bool {
	next := s.base
	if next.Index <= s.written.Index {
		s.snapshots.hurry()
		s.startJob(ctx)
		next = s.saving
	}
	if next.Index <= s.written.Index {
		return false
	}
	if s.written.Index > 0 {
		s.cfg.Logger.Warn("backup: the archive has a gap, because the target was too slow or unavailable for too long",
			"archive", s.archive, "after", s.written.Index, "before", next.Index)
	}
	s.logStart, s.written, s.polled, s.unmerged = next.Index, next, next.Time, unmerged{}
	return true
}

// writeBatch archives a batch as a new segment.
func (s *session) writeBatch(ctx context.Context, b *Batch) error {
	if b.Time.Sub(s.polled) > s.cfg.Interval+maxBatchDelay {
		if err := s.putMarker(ctx, fmt.Sprintf(delayedName, s.archive, b.first())); err != nil {
			return err
		}
	}
	content := b.append(nil)
	name := s.segmentName(b.first(), b)
	if err := s.putSegment(ctx, name, content); err != nil {
		return err
	}
	s.intact.add(Object{name, int64(len(content))}, b.end())
	s.written.advance(b.end())
	s.metrics.bytes.Add(float64(len(content)))
	s.merge(b, name, content)
	return nil
}

// segmentName returns the name of the segment from the entry first to the end of b.
func (s *session) segmentName(first uint64, b *Batch) string {
	return fmt.Sprintf(segmentName, s.archive, first, b.last(), b.Entries[len(b.Entries)-1].GetTerm())
}

// putSegment writes a segment, reads it back and compares the two.
func (a *Archiver) putSegment(ctx context.Context, name string, content []byte) error {
	if err := a.target.put(ctx, name, bytes.NewReader(content), int64(len(content))); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	object, err := a.target.open(ctx, name)
	if err != nil {
		return fmt.Errorf("read %s back: %w", name, err)
	}
	defer object.Close()
	stored, err := io.ReadAll(io.LimitReader(object, int64(len(content))+1))
	if err != nil {
		return fmt.Errorf("read %s back: %w", name, err)
	}
	if !bytes.Equal(stored, content) {
		return fmt.Errorf("read %s back: %w: it differs from what was written", name, ErrDamaged)
	}
	return nil
}

// putMarker writes an empty object, whose name is all its information.
func (a *Archiver) putMarker(ctx context.Context, name string) error {
	if err := a.target.put(ctx, name, strings.NewReader(""), 0); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// checkpoint records that the archive is complete, periodically and at shutdown.
func (s *session) checkpoint(ctx context.Context) error {
	if !s.verified() || s.polled.Sub(s.checkpointed) < checkpointInterval && !s.stopping {
		return nil
	}
	if err := s.putMarker(ctx, fmt.Sprintf(checkpointName, s.archive, s.polled.UnixNano(), s.written.Index)); err != nil {
		return err
	}
	s.checkpointed = s.polled
	return nil
}

// unmerged is the small segments since the last merge.
type unmerged struct {
	names   []string
	content []byte
	first   uint64    // the index of their first entry
	since   time.Time // the time of their first batch
}

// merge collects a new segment, and replaces the collected ones with a single segment once there
// are enough. Otherwise an archive would consist of millions of objects.
func (s *session) merge(b *Batch, name string, content []byte) {
	u := &s.unmerged
	if len(u.names) == 0 {
		u.first, u.since = b.first(), b.Time
	}
	u.names, u.content = append(u.names, name), append(u.content, content...)
	if len(u.content) < mergeBytes && b.Time.Sub(u.since) < mergeInterval {
		return
	}
	small := *u
	*u = unmerged{}
	if len(small.names) == 1 {
		return
	}
	select {
	case s.merging <- struct{}{}:
	default:
		s.cfg.Logger.Warn("backup: skipped merging segments, because the previous merge is still running")
		return
	}
	merged, end := Object{s.segmentName(small.first, b), int64(len(small.content))}, b.end()
	s.spawn(s.background, func() {
		defer func() { <-s.merging }()
		err := s.putSegment(s.background, merged.Name, small.content)
		if err == nil {
			s.intact.add(merged, end)
		}
		for i := 0; i < len(small.names) && err == nil; i++ {
			err = s.target.remove(s.background, small.names[i])
		}
		if err != nil && s.background.Err() == nil {
			s.cfg.Logger.Warn("backup: merging segments failed", "err", err)
		}
	})
}
