package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/internal/disk"
)

// corruptMarker is a marker file in "member" or "store". If it exists, that directory is corrupt
// and must not be used again.
const corruptMarker = "distrusted"

// DamagedSuffix marks what Quarantine has renamed.
const DamagedSuffix = ".damaged"

// CheckNotMarked returns an error with the recorded reason if MarkCorrupt has marked this path.
func (d Dir) CheckNotMarked(path string, damage error) error {
	file, err := d.FS.Open(d.FS.PathJoin(path, corruptMarker))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	reason, err := io.ReadAll(file)
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	return fmt.Errorf("%w: %s", damage, bytes.TrimSpace(reason))
}

// Quarantine renames a damaged file or directory instead of deleting it, because it may hold the
// last copy of some data. See RemoveDamaged.
func (d Dir) Quarantine(path string) error {
	if err := d.FS.RemoveAll(path + DamagedSuffix); err != nil {
		return fmt.Errorf("quarantine %s: %w", path, err)
	}
	if err := d.FS.Rename(path, path+DamagedSuffix); err != nil {
		return fmt.Errorf("quarantine %s: %w", path, err)
	}
	return disk.SyncDir(d.FS, d.FS.PathDir(path))
}

// RemoveDamaged deletes the damaged store and all damaged snapshots but the newest, which stays for
// diagnosis. It is called after the member has opened successfully without them.
func (d Dir) RemoveDamaged() error {
	names, err := d.FS.List(d.Snapshots())
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".snap"+DamagedSuffix) })
	slices.Sort(names) // in log order
	for _, name := range names[:max(len(names)-1, 0)] {
		if err := d.FS.Remove(d.FS.PathJoin(d.Snapshots(), name)); err != nil {
			return err
		}
	}
	return d.FS.RemoveAll(d.Store() + DamagedSuffix)
}

// MarkCorrupt marks path, which is the store or the whole directory, as corrupt.
func (d Dir) MarkCorrupt(path string, reason error) error {
	file, err := d.FS.Create(d.FS.PathJoin(path, corruptMarker), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("mark %s as corrupt: %w", path, err)
	}
	_, err = io.WriteString(file, reason.Error()+"\n")
	return errors.Join(err, file.Sync(), file.Close(), disk.SyncDir(d.FS, path))
}
