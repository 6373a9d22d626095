package backup

import (
	"context"
	"io"
	"slices"
	"strings"
)

// VolumesDir, on a Target, holds the backups of volumes. It may have millions of objects, so the
// targets of package target list it only when they are asked for a directory in it.
const VolumesDir = "xebec-volumes"

// BoundedTarget is a Target for other users than the archiver. Each call returns when it stalls or
// its context ends, but may still take effect after that.
type BoundedTarget struct{ calls *timeoutTarget }

// Bound wraps a target.
func Bound(t Target) *BoundedTarget { return &BoundedTarget{withTimeouts(t)} }

// Put is that of [Target].
func (b *BoundedTarget) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	return b.calls.put(ctx, name, content, size)
}

// Open is that of [Target].
func (b *BoundedTarget) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return b.calls.open(ctx, name)
}

// ListDir returns the objects whose names start with dir and a slash.
func (b *BoundedTarget) ListDir(ctx context.Context, dir string) ([]Object, error) {
	objects, err := b.calls.list(ctx, dir)
	return slices.DeleteFunc(objects, func(o Object) bool { return !strings.HasPrefix(o.Name, dir+"/") }), err
}

// Remove is that of [Target].
func (b *BoundedTarget) Remove(ctx context.Context, name string) error {
	return b.calls.remove(ctx, name)
}
