package tree

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// Apply durably changes a copy, which must exist and which nobody else may use. If it is interrupted,
// applying the same patch again gives the right result.
func Apply(ctx context.Context, root string, patch *Decoder) error {
	return syncAfter(root, func() error {
		return write(root, func(w *writer) error {
			return patch.each(func(r record) error { return cmp.Or(ctx.Err(), w.apply(r)) })
		})
	})
}

// MakeRoom frees the space that a patch frees, for an [Apply] that has filled the disk. A patch is
// sorted by name, so it may add a renamed file before it removes the old one.
func MakeRoom(ctx context.Context, root string, patch *Decoder) error {
	return write(root, func(w *writer) error {
		return patch.each(func(r record) error {
			if r.typ == dataRecord {
				r.typ = zeroRecord
			}
			return cmp.Or(ctx.Err(), w.apply(r))
		})
	})
}

// Verify reads the data of a patch back from the disk, after [Apply] has accepted the patch.
func Verify(ctx context.Context, root string, patch *Decoder) error {
	var f *os.File
	defer func() { f.Close() }()
	buffer := make([]byte, segmentBytes)
	return patch.each(func(r record) (err error) {
		switch {
		case r.typ == entryRecord && r.hasContent():
			f.Close()
			err = lookUp(root, r.path, func(found *file) (err error) {
				if found.kind() != unix.S_IFREG {
					return ErrMalformed
				}
				if f, err = found.open(); err == nil {
					forget(f)
				}
				return err
			})
		case r.typ == dataRecord:
			if _, err = f.ReadAt(buffer[:r.length], r.offset); err == nil && !bytes.Equal(buffer[:r.length], r.bytes) {
				err = fmt.Errorf("%q does not have the data that was written at offset %d: check the node's disk", f.Name(), r.offset)
			}
		}
		return cmp.Or(err, ctx.Err())
	})
}

// Sync writes a tree to its disk.
func Sync(root string) error { return syncAfter(root, func() error { return nil }) }

// syncAfter opens the tree first, because a descriptor is sure to report only the later write errors.
func syncAfter(root string, change func() error) error {
	f, err := os.Open(root)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := change(); err != nil {
		return err
	}
	if info, err := f.Stat(); err != nil || !info.IsDir() {
		return cmp.Or(err, f.Sync())
	}
	return unix.Syncfs(int(f.Fd()))
}
