package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"
)

// Extent is the range of revisions and times that an archive spans.
type Extent struct {
	First, Last         int64 // revisions; 0: unknown
	FirstTime, LastTime time.Time
}

// Extent returns the range from the first readable snapshot to the end of the log after the last
// one. It is cheap because it reads only snapshot headers and the last segment. It fails if there
// are snapshots but none is readable.
func (a *Archive) Extent(ctx context.Context) (Extent, error) {
	if len(a.Snapshots) == 0 {
		return Extent{}, nil
	}
	first, err := a.firstReadable(ctx, slices.All(a.Snapshots))
	if err != nil {
		return Extent{}, err
	}
	last, err := a.firstReadable(ctx, slices.Backward(a.Snapshots))
	if err != nil {
		return Extent{}, err
	}
	segments, _ := cover(a.log, last.Index)
	for _, s := range slices.Backward(segments) {
		end, err := a.checkSegment(ctx, s)
		if interrupted(ctx, err) {
			return Extent{}, err
		}
		if last.advance(end); end.Revision > 0 {
			break
		}
	}
	if c := a.lastCheckpoint(); c.index <= last.Index && c.time.After(last.Time) {
		last.Time = c.time // the cluster was idle until then
	}
	return Extent{First: first.Revision, FirstTime: first.Time, Last: last.Revision, LastTime: last.Time}, nil
}

func (a *Archive) firstReadable(ctx context.Context, snapshots func(func(int, Snapshot) bool)) (_ RestorePoint, err error) {
	for _, s := range snapshots {
		meta, failure := a.Describe(ctx, s)
		if err = failure; err == nil || interrupted(ctx, err) {
			return pointOf(meta), err
		}
	}
	return RestorePoint{}, err
}

// checkSegment reads a whole segment. It returns the end of the last intact batch, also with an
// error.
func (a *Archive) checkSegment(ctx context.Context, s segment) (end RestorePoint, _ error) {
	for b, err := range a.batches(ctx, s) {
		if err != nil {
			return end, err
		}
		end.advance(b.end())
	}
	return end, nil
}

// Verify reads the whole archive. It returns an error for each damaged object, and one if the
// newest state cannot be restored. Gaps reports missing ranges before the last snapshot.
func (a *Archive) Verify(ctx context.Context) []error {
	_, problems := a.Check(ctx)
	return problems
}

// Check is like Verify, and also returns the newest state that can be restored. That is the zero
// RestorePoint if there is none.
func (a *Archive) Check(ctx context.Context) (_ RestorePoint, problems []error) {
	var intact intactObjects
	note := func(o Object, end RestorePoint, err error) {
		switch {
		case err == nil:
			intact.add(o, end)
		case !errors.Is(err, fs.ErrNotExist): // a running archiver merges and prunes
			problems = append(problems, err)
		}
	}
	for _, s := range a.Snapshots {
		end, err := checkSnapshot(ctx, a.target, s)
		if note(s.Object, end, err); interrupted(ctx, err) {
			return RestorePoint{}, problems
		}
	}
	for _, s := range a.log {
		end, err := a.checkSegment(ctx, s)
		if note(s.Object, end, err); interrupted(ctx, err) {
			return RestorePoint{}, problems
		}
	}
	if err := a.checkOneCluster(ctx); err != nil {
		return RestorePoint{}, append(problems, err)
	}
	_, end, err := a.latest(ctx, &intact)
	if err != nil {
		problems = append(problems, fmt.Errorf("%s: the newest state cannot be restored: %w", a.Name, err))
	}
	return end, problems
}

var errNoSnapshot = errors.New("the archive has no intact snapshot")

// latest returns the newest intact snapshot and the newest state that the log reaches from it. The
// error explains why that state is not the end of the archive. It reads the objects that it needs,
// unless they are known to be intact.
func (a *Archive) latest(ctx context.Context, intact *intactObjects) (base, end RestorePoint, err error) {
	for _, s := range slices.Backward(a.Snapshots) {
		base, err = intact.check(s.Object, func() (RestorePoint, error) { return checkSnapshot(ctx, a.target, s) })
		if err == nil || interrupted(ctx, err) {
			break
		}
	}
	switch {
	case interrupted(ctx, err):
		return base, end, err
	case err != nil:
		return base, end, fmt.Errorf("%w: %w", errNoSnapshot, err)
	case len(a.Snapshots) == 0:
		return base, end, errNoSnapshot
	}
	end = base
	err = a.walkLog(ctx, &end, func(s segment) error {
		reached, err := intact.check(s.Object, func() (RestorePoint, error) { return a.checkSegment(ctx, s) })
		end.advance(reached)
		return err
	})
	return base, end, err
}

// intactObjects caches which objects were read without an error, and the state at the end of each.
// The key includes the size, so an object that was truncated since is read again.
type intactObjects struct {
	mu   sync.Mutex // guards ends
	ends map[Object]RestorePoint
}

func (c *intactObjects) add(o Object, end RestorePoint) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ends == nil {
		c.ends = map[Object]RestorePoint{}
	}
	c.ends[o] = end
}

func (c *intactObjects) has(o Object) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.ends[o]
	return ok
}

// check calls read unless the object is known to be intact.
func (c *intactObjects) check(o Object, read func() (RestorePoint, error)) (RestorePoint, error) {
	c.mu.Lock()
	end, ok := c.ends[o]
	c.mu.Unlock()
	if ok {
		return end, nil
	}
	end, err := read()
	if err == nil {
		c.add(o, end)
	}
	return end, err
}

// forgetBefore drops the objects that end before an index.
func (c *intactObjects) forgetBefore(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.ends, func(_ Object, end RestorePoint) bool { return end.Index < index })
}
