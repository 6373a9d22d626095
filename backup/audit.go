package backup

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"
)

// maxAuditInterval is the time between two audits, unless snapshots are more frequent.
const maxAuditInterval = 30 * time.Second

func (s *session) auditInterval() time.Duration { return min(maxAuditInterval, s.cfg.SnapshotInterval) }

// startAudit starts a job that finds out what a restore would produce now. The job lists the
// archive and reads the objects that a restore needs, except those that this session has already
// read at the same size. An audit of an unharmed archive therefore costs one listing.
func (s *session) startAudit() {
	if time.Since(s.scrubbed) > s.cfg.SnapshotInterval {
		// No new snapshot has replaced the objects that a restore needs. Read them again, to find
		// damage that left their size as it was.
		s.scrubbed = time.Now()
		s.intact.forgetBefore(math.MaxUint64)
	}
	want := max(s.written.Index, s.base.Index)
	s.runJob(func(ctx context.Context) func() {
		a, err := openArchive(ctx, s.target, s.archive)
		if err == nil {
			err = s.leaveIfForked(ctx, a)
		}
		if err != nil {
			return func() { s.auditFailed(err) }
		}
		base, end, err := a.latest(ctx, &s.intact)
		if interrupted(ctx, err) {
			return func() { s.auditFailed(err) }
		}
		s.intact.forgetBefore(base.Index)
		return func() {
			s.audits.succeeded(time.Now().Add(s.auditInterval()))
			if end.Index == 0 || end.Index < want {
				s.foundDamage(end, cmp.Or(err, errMissing(end.Index)))
				return
			}
			s.base, s.saved = end, base.Index
			// A snapshot from a clock that was ahead must not put off the next one.
			if s.snapshots.err == nil && time.Until(base.Time) < s.cfg.SnapshotInterval {
				s.snapshots.next = base.Time.Add(s.cfg.SnapshotInterval)
			}
			if base.Index < a.Snapshots[len(a.Snapshots)-1].Index {
				s.cfg.Logger.Warn("backup: the newest snapshot is unreadable, writing another", "archive", s.archive)
				s.snapshots.hurry()
			}
			s.cleanUp(a)
		}
	})
}

// auditFailed handles an audit that could not examine the archive. A restore would fail in the same
// way, so the archive does not count as verified until an audit succeeds.
func (s *session) auditFailed(err error) {
	s.metrics.failures.Inc()
	s.audits.failed(err)
}

// foundDamage handles an archive that can be restored only up to end.
func (s *session) foundDamage(end RestorePoint, cause error) {
	s.metrics.failures.Inc()
	s.damage = fmt.Errorf("the newest state cannot be restored: %w", cause)
	s.base, s.saved, s.restorable = RestorePoint{}, 0, end
	s.snapshots.hurry()
}

// cleanUp deletes superseded checkpoints in the background and, once after each snapshot, what is
// older than the retention period.
func (s *session) cleanUp(a *Archive) {
	select {
	case s.cleaning <- struct{}{}:
	default:
		return
	}
	prune := s.pruneDue && s.cfg.Keep > 0
	s.pruneDue = false
	s.spawn(s.background, func() {
		defer func() { <-s.cleaning }()
		// The highest index is the newest, whatever the clock said.
		slices.SortStableFunc(a.checkpoints, func(x, y checkpoint) int { return cmp.Compare(x.index, y.index) })
		superseded := a.checkpoints[:max(len(a.checkpoints)-1, 0)]
		_, _, err := a.remove(s.background, objectsOf(superseded))
		if err == nil && prune {
			var count int
			var size int64
			if count, size, err = a.expire(s.background, s.cfg.Keep, s.cfg.SnapshotInterval); count > 0 {
				s.cfg.Logger.Info("backup: deleted expired objects", "objects", count, "bytes", size)
			}
		}
		if err != nil && s.background.Err() == nil {
			s.cfg.Logger.Warn("backup: deleting expired objects failed", "err", err)
		}
	})
}
