package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// Prune prunes every archive on a target, and deletes entirely those that ended before since,
// except for the newest archive. It returns the number and size of the deleted objects.
//
// Prune is for operators: it also affects other clusters that share the target.
func Prune(ctx context.Context, t Target, since time.Time) (count int, size int64, err error) {
	archives, err := Archives(ctx, t)
	if err != nil {
		return 0, 0, err
	}
	for i, a := range archives {
		var n int
		var bytes int64
		if i < len(archives)-1 && a.endedBefore(ctx, since) {
			all := append(a.before(math.MaxUint64), objectsOf(a.checkpoints)...)
			if a.Epoch != 0 {
				all = append(all, Object{Name: fmt.Sprintf(epochName, a.Name, a.Epoch)})
			}
			n, bytes, err = a.remove(ctx, all)
		} else {
			n, bytes, err = a.Prune(ctx, since)
		}
		if count, size = count+n, size+bytes; err != nil {
			break
		}
	}
	return count, size, err
}

// endedBefore returns false if the archive's end cannot be determined. One without a snapshot may
// belong to a cluster that is uploading its first.
func (a *Archive) endedBefore(ctx context.Context, t time.Time) bool {
	e, err := a.Extent(ctx)
	if err != nil || !e.LastTime.Before(t) || !a.lastCheckpoint().time.Before(t) {
		return false
	}
	points, err := a.snapshotPoints(ctx) // The clock may have been behind at the end.
	return err == nil && len(points) > 0 && !slices.ContainsFunc(points, func(p RestorePoint) bool { return p.Time.After(t) })
}

// Prune deletes what is not needed to restore any moment since the given time: everything before
// the last intact snapshot that is older. It returns the number and size of the deleted objects.
// A snapshot that is dated in the future, or before an earlier one, does not count as older.
func (a *Archive) Prune(ctx context.Context, since time.Time) (count int, size int64, err error) {
	points, err := a.snapshotPoints(ctx)
	if err != nil {
		return 0, 0, err
	}
	var base RestorePoint
	for _, p := range points {
		if p.Time.After(since) && !p.Time.After(time.Now()) {
			break
		} else if !p.Time.After(since) && !p.Time.Before(base.Time) {
			base = p
		}
	}
	return a.pruneBefore(ctx, base.Index)
}

// expire is Prune for the archiver, whose clock nobody has looked at. It takes the age of a
// snapshot from the steps between the later ones, and counts each as at most the snapshot interval.
// So a clock that jumps by years ages the archive by one interval, which is kept in addition.
func (a *Archive) expire(ctx context.Context, keep, interval time.Duration) (count int, size int64, err error) {
	points, err := a.snapshotPoints(ctx)
	var age time.Duration
	for i := len(points) - 2; i >= 0; i-- {
		if age += min(max(points[i+1].Time.Sub(points[i].Time), 0), interval); age-interval >= keep {
			return a.pruneBefore(ctx, points[i].Index)
		}
	}
	return 0, 0, err
}

// snapshotPoints describes the snapshots whose metadata can be read.
func (a *Archive) snapshotPoints(ctx context.Context) (points []RestorePoint, _ error) {
	for _, s := range a.Snapshots {
		if meta, err := a.Describe(ctx, s); interrupted(ctx, err) {
			return nil, err
		} else if err == nil && meta.Index == s.Index {
			points = append(points, pointOf(meta))
		}
	}
	return points, nil
}

// pruneBefore deletes everything before the last intact snapshot that is not after index.
func (a *Archive) pruneBefore(ctx context.Context, index uint64) (count int, size int64, err error) {
	last := slices.IndexFunc(a.Snapshots, func(s Snapshot) bool { return s.Index == index })
	if last < 1 {
		return 0, 0, nil
	}
	// Nothing precedes the first snapshot, so it is not worth reading.
	later := &Archive{Name: a.Name, Snapshots: a.Snapshots[1 : last+1], target: a.target}
	base, _, err := later.findSnapshot(ctx, Moment{})
	if errors.Is(err, ErrNotInArchive) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, err
	}
	return a.remove(ctx, a.before(base.Index))
}

// before returns the objects that are not needed from the snapshot at index on. The snapshots come
// first, so that an interrupted deletion leaves no snapshot without its log.
func (a *Archive) before(index uint64) []Object {
	var old []Object
	for _, s := range a.Snapshots {
		if s.Index < index {
			old = append(old, s.Object)
		}
	}
	kept := index // the first entry that remains
	for _, s := range a.log {
		if s.last <= index {
			old = append(old, s.Object)
		} else {
			kept = min(kept, s.first)
		}
	}
	for first, marker := range a.delayed {
		if first < kept {
			old = append(old, marker)
		}
	}
	return old
}

func objectsOf(checkpoints []checkpoint) []Object {
	var objects []Object
	for _, c := range checkpoints {
		objects = append(objects, c.Object)
	}
	return objects
}

func (a *Archive) remove(ctx context.Context, objects []Object) (count int, size int64, err error) {
	for _, o := range objects {
		if err := a.target.remove(ctx, o.Name); err != nil {
			return count, size, err
		}
		count, size = count+1, size+o.Bytes
	}
	return count, size, nil
}
