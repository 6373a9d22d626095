package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/xebec-io/xebec/snapshot"
)

// snapshotReader returns a snapshot's content and verifies it on the way.
type snapshotReader struct {
	*snapshot.Reader
	io.Closer
}

func openSnapshot(ctx context.Context, t *timeoutTarget, name string) (*snapshotReader, error) {
	object, err := t.open(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, err)
	}
	r, err := snapshot.NewReader(object)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", name, errors.Join(err, object.Close()))
	}
	return &snapshotReader{r, object}, nil
}

// Describe reads a snapshot's metadata. It does not verify the content.
func (a *Archive) Describe(ctx context.Context, s Snapshot) (snapshot.Meta, error) {
	r, err := openSnapshot(ctx, a.target, s.Name)
	if err != nil {
		return snapshot.Meta{}, err
	}
	return r.Meta(), r.Close()
}

// checkSnapshot reads a whole snapshot and returns the state that it holds.
func checkSnapshot(ctx context.Context, t *timeoutTarget, s Snapshot) (RestorePoint, error) {
	r, err := openSnapshot(ctx, t, s.Name)
	if err != nil {
		return RestorePoint{}, err
	}
	defer r.Close()
	if _, err := io.Copy(io.Discard, r); err != nil {
		return RestorePoint{}, fmt.Errorf("read %s: %w", s.Name, err)
	}
	if index := r.Meta().Index; index != s.Index {
		return RestorePoint{}, fmt.Errorf("read %s: %w: it holds the state at entry %d", s.Name, ErrDamaged, index)
	}
	return pointOf(r.Meta()), nil
}

// batches reads a segment. Nothing follows an error.
func (a *Archive) batches(ctx context.Context, s segment) iter.Seq2[*Batch, error] {
	return func(yield func(*Batch, error) bool) {
		fail := func(err error) { yield(nil, fmt.Errorf("read %s: %w", s.Name, err)) }
		object, err := a.target.open(ctx, s.Name)
		if err != nil {
			fail(err)
			return
		}
		defer object.Close()
		in := bufio.NewReader(object)
		for next := s.first; ; {
			b, err := readBatch(in)
			switch {
			case err == io.EOF && next == s.last+1:
				return
			case err == io.EOF:
				err = fmt.Errorf("%w: it ends with entry %d", ErrDamaged, next-1)
			case err == nil && b.first() != next:
				err = fmt.Errorf("%w: entry %d follows entry %d", ErrDamaged, b.first(), next-1)
			}
			if err != nil {
				fail(err)
				return
			}
			if !yield(b, nil) {
				return
			}
			next = b.last() + 1
		}
	}
}

// errStop is returned by a visitor to end walkLog without an error.
var errStop = errors.New("stop")

// walkLog visits segments that lead from *at to the end of the archive. The visitor reads a segment
// and advances *at past the entries that it could read.
//
// If a segment is unreadable, walkLog continues with others that overlap it. If there are none, it
// lists the archive again, because a running archiver may have merged the segments since the last
// listing. It returns an error if it still cannot reach the end.
func (a *Archive) walkLog(ctx context.Context, at *RestorePoint, visit func(segment) error) error {
	log, end := slices.Clone(a.log), a.lastIndex()
	unreadable := map[string]bool{}
	var (
		cause    error  // why the last unreadable segment was given up
		causeEnd uint64 // its last index
		listedAt uint64 // the position at the last listing
	)
	for {
		log = slices.DeleteFunc(log, func(s segment) bool { return unreadable[s.Name] })
		segments, _ := cover(log, at.Index)
		for _, s := range segments {
			err := visit(s)
			if err == errStop {
				return nil
			}
			if interrupted(ctx, err) {
				return err
			}
			if err != nil {
				unreadable[s.Name], cause, causeEnd = true, err, s.last
				break
			}
		}
		switch {
		case at.Index >= end:
			return nil
		case len(segments) > 0:
			continue
		case listedAt == at.Index && at.Index < causeEnd:
			return cause
		case listedAt == at.Index:
			return errMissing(at.Index)
		}
		fresh, err := openArchive(ctx, a.target, a.Name)
		if err != nil {
			return err
		}
		log, listedAt = fresh.log, at.Index
	}
}
