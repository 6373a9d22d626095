package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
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
	return err == nil && len(a.Snapshots) > 0 && e.LastTime.Before(t) && a.lastCheckpoint().time.Before(t)
}

// Prune deletes what is not needed to restore any moment since the given time: everything before
// the last intact snapshot that is older. It returns the number and size of the deleted objects.
func (a *Archive) Prune(ctx context.Context, since time.Time) (count int, size int64, err error) {
	if len(a.Snapshots) < 2 {
		return 0, 0, nil
	}
	// Nothing precedes the first snapshot, so it is not worth reading.
	later := &Archive{Name: a.Name, Snapshots: a.Snapshots[1:], target: a.target}
	base, _, err := later.findSnapshot(ctx, Moment{Time: since})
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
