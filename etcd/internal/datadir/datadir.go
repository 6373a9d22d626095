// Package datadir is the layout of a member's data directory. It finds, locks, creates and replaces
// the directory in crash-safe steps, and sets damaged files aside.
package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/internal/disk"
)

// Dir is a member's data directory, which contains:
//
//	lock               locked by the process that uses the directory
//	member/identity    the member ID and the cluster ID
//	member/wal/        the raft log
//	member/snapshot/   full snapshots
//	member/store/      the replicated state
//
// "member" is built under a temporary name and renamed when it is complete. A crash during
// initialization therefore leaves either leftovers that are ignored or a member that can start.
// create.go lists the sibling directories that exist for a while.
//
// If "member" is already there at the first start and cannot be replaced, because it is a mount
// point or a symbolic link or contains other files, all of this happens one level down, in
// "member/member". The data then stays on the disk that the operator chose.
//
// All founding members of a new cluster start with the same snapshot, which contains the member
// list and, unless data was imported, has index 1 and term 1. A joining member starts with only its
// identity and receives a snapshot from the leader.
type Dir struct {
	FS   vfs.FS
	Path string // of "member"
}

// IdentityFile returns the path of the file with the member's Identity.
func (d Dir) IdentityFile() string { return d.FS.PathJoin(d.Path, "identity") }

// WAL returns the directory of the raft log.
func (d Dir) WAL() string { return d.FS.PathJoin(d.Path, "wal") }

// Snapshots returns the directory of the snapshots.
func (d Dir) Snapshots() string { return d.FS.PathJoin(d.Path, "snapshot") }

// Store returns the directory of the replicated state.
func (d Dir) Store() string { return d.FS.PathJoin(d.Path, "store") }

// EtcdDatabase returns the path at which etcd keeps its data.
func (d Dir) EtcdDatabase() string { return d.FS.PathJoin(d.Path, "snap", "db") }

// Find returns the member's directory below the data directory at path.
func Find(filesystem vfs.FS, path string) Dir {
	d := Dir{FS: filesystem, Path: filesystem.PathJoin(path, "member")}
	if Exists(filesystem, d.Path) && !d.HasData() {
		d.Path = filesystem.PathJoin(d.Path, "member")
	}
	return d
}

// Prepare is like Find, but first removes empty directories that are in the way.
func Prepare(filesystem vfs.FS, path string) (Dir, error) {
	if err := removeIfEmpty(filesystem, filesystem.PathJoin(path, "member")); err != nil {
		return Dir{}, err
	}
	dir := Find(filesystem, path)
	return dir, removeIfEmpty(filesystem, dir.Path)
}

// HasData reports whether the directory has any of the files of a member, or of an etcd.
func (d Dir) HasData() bool {
	return slices.ContainsFunc([]string{d.IdentityFile(), d.WAL(), d.Store(), d.Snapshots(), d.EtcdDatabase()}, func(path string) bool {
		_, err := d.FS.Stat(path)
		return !errors.Is(err, fs.ErrNotExist) // an unreadable directory must not pass for an empty one
	})
}

// removeIfEmpty removes path if it is an ordinary, empty directory, as wiping a member with
// "rm -r member/*" leaves it.
func removeIfEmpty(filesystem vfs.FS, path string) error {
	if target, err := os.Readlink(path); err == nil && filesystem == vfs.Default {
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("%s is a link to %s, which cannot be used; is its disk mounted? %w", path, target, err)
		}
		return nil
	}
	if names, err := filesystem.List(path); err == nil && len(names) == 0 {
		_ = filesystem.Remove(path) // fails for a mount point, which Find then uses
	}
	return nil
}

// Lock creates the directory and locks it against other processes.
func Lock(filesystem vfs.FS, path string) (io.Closer, error) {
	if err := disk.MkdirAll(filesystem, path); err != nil {
		return nil, fmt.Errorf("%s: %w", unwritable(path), err)
	}
	lock, err := filesystem.Lock(filesystem.PathJoin(path, "lock"))
	if _, notCreated := errors.AsType[*fs.PathError](err); notCreated {
		return nil, fmt.Errorf("%s: %w", unwritable(path), err)
	}
	if errors.Is(err, syscall.ENOLCK) {
		return nil, fmt.Errorf("the file system of the data directory %s does not support locks: %w", path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("another process uses the data directory %s: %w", path, err)
	}
	return lock, nil
}

func unwritable(path string) string {
	return fmt.Sprintf("the data directory %s must be a directory that user %d can write to, with all its files", path, os.Geteuid())
}

// Exists reports whether path exists.
func Exists(filesystem vfs.FS, path string) bool {
	_, err := filesystem.Stat(path)
	return err == nil
}
