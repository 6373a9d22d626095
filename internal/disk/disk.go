// Package disk makes directories and their entries durable. Creating, renaming or removing a file
// survives a power failure only after its directory is synced. The functions here do that through
// the vfs.FS abstraction that wal, snapshot and store share.
package disk

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// MkdirAll creates dir and any missing parents, and makes all of them durable. That includes
// directories that already existed, because their creator may have crashed before syncing them.
func MkdirAll(fsys vfs.FS, dir string) error {
	if err := fsys.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make directory %s: %w", dir, err)
	}
	for {
		parent := fsys.PathDir(dir)
		if parent == dir {
			return nil
		}
		err := SyncDir(fsys, parent)
		if errors.Is(err, fs.ErrPermission) {
			return nil // This process did not create an unreadable directory or its ancestors.
		}
		if err != nil {
			return err
		}
		dir = parent
	}
}

// SyncDir fsyncs dir, which makes earlier creations, renames and removals in it durable.
func SyncDir(fsys vfs.FS, dir string) error {
	d, err := fsys.OpenDir(dir)
	if err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	err = d.Sync()
	if closeErr := d.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return nil
}
