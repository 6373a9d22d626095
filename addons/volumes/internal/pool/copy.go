package pool

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/xebec-io/xebec/addons/volumes/internal/tree"
)

// ErrChanged means that the source of a copy was written to while it was copied.
var ErrChanged = errors.New("the source was written to while it was copied, so the copy would not be consistent: " +
	"stop its writers, or use a file system volume of class local-fixed, which is frozen for the copy")

// holdOff keeps a source from being copied again for holdOffFactor times as long as a failed copy of it
// took. Retries would otherwise keep it frozen, or the disk busy, nearly all the time.
type holdOff struct {
	until time.Time
	cause error
	names []string // of the entries that have failed, at most maxHeldOff
}

const (
	holdOffFactor = 10
	maxHeldOff    = 16
)

// holds reports whether a copy for the entry of that name has to wait. After ErrChanged, a new entry
// gets one attempt, since its user may have stopped the writers for it.
func (h holdOff) holds(name string) bool {
	return time.Now().Before(h.until) && !(errors.Is(h.cause, ErrChanged) && h.isNew(name))
}

func (h holdOff) isNew(name string) bool {
	return len(h.names) < maxHeldOff && !slices.Contains(h.names, name)
}

// copy durably copies the data of source to the new entry e, as it was at one point in time.
func (p *Pool) copy(ctx context.Context, source, e *Entry) error {
	last, _ := p.holdOffs.Load(source.dir)
	h, _ := last.(holdOff)
	if h.holds(e.Name) {
		return h.cause
	}
	start, target := time.Now(), e.Data()
	err := source.WhileQuiet(func() error {
		needed, err := source.copySize(ctx)
		if err = cmp.Or(err, p.checkFree(needed, "delete snapshots")); err != nil {
			return err
		}
		changed, err := tree.ChangesDuring(ctx, source.Data(), func() error { return tree.Copy(ctx, source.Data(), target) })
		if changed {
			return ErrChanged
		}
		return err
	})
	if err != nil {
		if !errors.Is(err, context.Canceled) {
			if h.isNew(e.Name) {
				h.names = append(h.names, e.Name)
			}
			p.holdOffs.Store(source.dir, holdOff{time.Now().Add(holdOffFactor * time.Since(start)), err, h.names})
		}
		return err
	}
	p.holdOffs.Delete(source.dir)
	return tree.Sync(target)
}

// copySize returns the space that a copy takes. Of an image, that is only what has been written.
func (e *Entry) copySize(ctx context.Context) (int64, error) {
	if e.Kind == Image {
		return tree.Written(ctx, e.Data(), e.Bytes)
	}
	usage, err := e.Usage(ctx)
	return usage.Bytes, err
}
