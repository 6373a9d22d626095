package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/internal/disk"
)

// Suffixes of the directories that exist next to "member" for a while.
const (
	unfinished      = ".new"       // a directory that is being built
	recoveredSuffix = ".recovered" // a complete replacement, before its final rename
	replicaSuffix   = ".replica"   // a temporary store
)

// RestoreMarker returns the file that exists from the start of a restore until its end. It keeps a
// member from starting an empty cluster in place of the restored one.
func (d Dir) RestoreMarker() string { return d.Path + ".restoring" }

// Replica returns the directory for a temporary store.
func (d Dir) Replica() string { return d.Path + replicaSuffix }

// Create creates the directory. fill, if not nil, writes the initial state into the directory that
// it is given.
func (d Dir) Create(id Identity, fill func(Dir) error) error { return d.build(id, fill, "") }

// Stage is like Create, for a replacement of the existing directory. The caller then moves that
// one aside and calls FinishReplace.
func (d Dir) Stage(id Identity, fill func(Dir) error) error {
	return d.build(id, fill, recoveredSuffix)
}

// build builds the directory and renames it to d.Path + suffix.
func (d Dir) build(id Identity, fill func(Dir) error, suffix string) error {
	final := d.Path + suffix
	d.Path += unfinished
	if err := d.FS.RemoveAll(d.Path); err != nil {
		return fmt.Errorf("remove the leftovers of an interrupted start: %w", err)
	}
	if err := disk.MkdirAll(d.FS, d.Path); err != nil {
		return err
	}
	if err := d.writeIdentity(id); err != nil {
		return err
	}
	if fill != nil {
		if err := fill(d); err != nil {
			return fmt.Errorf("create the cluster's initial state: %w", err)
		}
	}
	if err := disk.SyncDir(d.FS, d.Path); err != nil {
		return err
	}
	return d.rename(d.Path, final)
}

// rename durably renames a complete directory.
func (d Dir) rename(from, to string) error {
	if err := d.FS.Rename(from, to); err != nil {
		return fmt.Errorf("create data directory: %w", err)
	}
	return disk.SyncDir(d.FS, d.FS.PathDir(to))
}

// Replace swaps in the directory of a replacement member, and keeps the old one under another name.
// A crash leaves the old directory, the new one, or a final rename that FinishReplace completes.
func (d Dir) Replace(id Identity) error {
	if err := d.Stage(id, nil); err != nil {
		return err
	}
	if _, err := d.FS.Stat(d.Path); err == nil {
		if err := d.Quarantine(d.Path); err != nil {
			return err
		}
	}
	return d.FinishReplace()
}

// FinishReplace performs the last step of a replacement, the rename, including after a crash
// just before it. If the old state has not been moved aside yet, the new state is discarded.
func (d Dir) FinishReplace() error {
	recovered := d.Path + recoveredSuffix
	if _, err := d.FS.Stat(recovered); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if _, err := d.FS.Stat(d.Path); err == nil {
		return d.FS.RemoveAll(recovered)
	}
	return d.rename(recovered, d.Path)
}

// WithVacant locks a data directory that has no member yet and calls create.
func WithVacant(path string, create func(Dir) error) (err error) {
	lockFile := filepath.Join(path, "lock")
	hadDir, hadLock := Exists(vfs.Default, path), Exists(vfs.Default, lockFile)
	lock, err := Lock(vfs.Default, path)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil && !hadLock {
			err = errors.Join(err, os.Remove(lockFile))
		}
		if err != nil && !hadDir {
			err = errors.Join(err, os.Remove(path))
		}
		err = errors.Join(err, lock.Close())
	}()
	dir, err := Prepare(vfs.Default, path)
	if err != nil {
		return err
	}
	if dir.HasData() || Exists(dir.FS, dir.Path+recoveredSuffix) {
		return fmt.Errorf("the data directory %s already has a member's data: move it away or choose another directory", path)
	}
	marker := dir.RestoreMarker()
	interrupted := Exists(dir.FS, marker)
	if err = errors.Join(os.WriteFile(marker, nil, 0o600), disk.SyncDir(dir.FS, filepath.Dir(marker))); err == nil {
		err = create(dir)
	}
	if err != nil {
		if !interrupted {
			err = errors.Join(err, os.RemoveAll(marker))
		}
		return errors.Join(err, os.RemoveAll(dir.Path+unfinished))
	}
	return errors.Join(os.Remove(marker), chownToParent(lockFile), chownToParent(dir.Path))
}

// chownToParent gives a file or a tree to the owner of the directory that contains it, if the
// process runs as root. A restore is often run with sudo, into a directory that belongs to the
// service's user, who must be able to use the result.
func chownToParent(path string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	parent, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer parent.Close()
	info, err := parent.Stat(".")
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}
	return fs.WalkDir(parent.FS(), filepath.Base(path), func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return parent.Lchown(name, int(owner.Uid), int(owner.Gid))
	})
}
