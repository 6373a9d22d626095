package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/snapshot"
)

// Moment selects the state to restore: that at a revision or at a time, or the earlier of the two
// if both are set. The zero Moment is the newest state.
type Moment struct {
	Revision int64
	Time     time.Time
}

func (m Moment) before(revision int64, at time.Time) bool {
	return m.Revision > 0 && revision > m.Revision || !m.Time.IsZero() && at.After(m.Time)
}

func (m Moment) reached(p RestorePoint) bool {
	return m.Revision > 0 && p.Revision >= m.Revision || !m.Time.IsZero() && !p.Time.Before(m.Time)
}

// RestorePoint is a state that an archive can produce.
type RestorePoint struct {
	Index    uint64
	Revision int64
	Time     time.Time
}

func pointOf(m snapshot.Meta) RestorePoint { return RestorePoint{m.Index, m.Revision, m.Time} }

// advance moves p to a later point. If that point's revision is unknown, it lies within a backlog
// and was not current at its time, so p keeps its revision and time.
func (p *RestorePoint) advance(to RestorePoint) {
	if to.Index <= p.Index {
		return
	}
	if p.Index = to.Index; to.Revision > 0 {
		*p = to
	}
}

// String describes the point by revision and time.
func (p RestorePoint) String() string {
	return fmt.Sprintf("revision %d at %s", p.Revision, p.Time.UTC().Format(time.RFC3339Nano))
}

// History is the snapshot and the log entries that lead to a Moment.
type History struct {
	Meta     snapshot.Meta
	Snapshot io.ReadCloser // the snapshot's content
	// Entries follow the snapshot without a gap, and end with an error if they cannot reach the
	// moment. With Moment.Revision the caller must stop at that revision and check that it was
	// reached, because only applying an entry shows which revisions it creates.
	Entries iter.Seq2[[]*raftpb.Entry, error]
	// Until is the time of the last entries that were returned, or else of the snapshot.
	Until time.Time
	// Skipped explains why newer snapshots could not be used.
	Skipped []error
}

// ErrNotInArchive means that the archive starts later, ends earlier or has a gap at the moment.
var ErrNotInArchive = errors.New("the archive does not have that moment")

// Find returns the history that leads to a moment, starting from the newest intact snapshot before
// it. It reads that snapshot once to verify it. The caller must close History.Snapshot.
func (a *Archive) Find(ctx context.Context, m Moment) (*History, error) {
	if err := a.checkOneCluster(ctx); err != nil {
		return nil, err
	}
	base, skipped, err := a.findSnapshot(ctx, m)
	if err != nil {
		return nil, err
	}
	r, err := openSnapshot(ctx, a.target, base.Name)
	if err != nil {
		return nil, err
	}
	h := &History{Meta: r.Meta(), Snapshot: r, Until: r.Meta().Time, Skipped: skipped}
	h.Entries = func(yield func([]*raftpb.Entry, error) bool) {
		err := a.replay(ctx, pointOf(h.Meta), m, func(entries []*raftpb.Entry, at time.Time) bool {
			h.Until = at
			return yield(entries, nil)
		})
		if err != nil {
			yield(nil, err)
		}
	}
	return h, nil
}

// findSnapshot returns the newest intact snapshot that is not after m, and the errors of the newer
// ones that it could not read.
func (a *Archive) findSnapshot(ctx context.Context, m Moment) (_ Snapshot, skipped []error, _ error) {
	for _, s := range slices.Backward(a.Snapshots) {
		meta, err := a.Describe(ctx, s)
		if err == nil && m.before(meta.Revision, meta.Time) {
			continue
		}
		if err == nil {
			_, err = checkSnapshot(ctx, a.target, s)
		}
		if err == nil || interrupted(ctx, err) {
			return s, skipped, err
		}
		skipped = append(skipped, err)
	}
	return Snapshot{}, skipped, errors.Join(fmt.Errorf("%w: there is no intact snapshot before it", ErrNotInArchive), errors.Join(skipped...))
}

// replay passes the entries between a point and a moment to apply, until apply returns false.
func (a *Archive) replay(ctx context.Context, at RestorePoint, m Moment, apply func([]*raftpb.Entry, time.Time) bool) error {
	stopped := m.reached(at)
	if stopped {
		return nil
	}
	var last, next *Batch // the batches before and after the moment
	err := a.walkLog(ctx, &at, func(s segment) error {
		for b, err := range a.batches(ctx, s) {
			switch {
			case err != nil:
				return err
			case b.last() <= at.Index:
				continue
			case m.before(0, b.Time):
				next = b
				return errStop
			}
			entries := b.Entries[at.Index+1-min(b.first(), at.Index+1):]
			last = b
			at.advance(b.end())
			if stopped = !apply(entries, b.Time) || m.reached(at); stopped {
				return errStop
			}
		}
		return nil
	})
	switch {
	case interrupted(ctx, err):
		return err
	case err != nil:
		return fmt.Errorf("%w: the last restorable state before it is %v: %w", ErrNotInArchive, at, err)
	case stopped || m.Time.IsZero():
		return nil
	}
	return a.checkTime(m.Time, at, last, next)
}

const (
	// maxBatchDelay is by how much a batch's timestamp may trail its entries, beyond
	// Config.Interval, before the batch is marked as delayed.
	maxBatchDelay = 2 * time.Second
	// maxSilence is for how long after its last batch or checkpoint an archive counts as complete.
	maxSilence = checkpointInterval * 3 / 2
)

// checkTime returns an error unless "at" was still the state of the cluster at time t. last is the
// batch that ends with at and next is the one after it. Either may be nil.
func (a *Archive) checkTime(t time.Time, at RestorePoint, last, next *Batch) error {
	backlog := last != nil && last.Revision == 0 // the member had already applied more entries
	if next != nil && !backlog {
		_, delayed := a.delayed[next.first()]
		if !delayed || next.Revision == at.Revision || t.Sub(at.Time) <= maxBatchDelay {
			return nil
		}
	}
	if next != nil || backlog {
		return fmt.Errorf("%w: the changes after %v were archived late, so their times are unknown and only a revision can select them", ErrNotInArchive, at)
	}
	// Older releases wrote no checkpoints, so their archives do not show when they ended.
	if c := a.lastCheckpoint(); !c.time.IsZero() && t.Sub(c.time) > maxSilence && t.Sub(at.Time) > maxSilence {
		return fmt.Errorf("%w: it ends earlier, and its newest state is %v", ErrNotInArchive, at)
	}
	return nil
}
