package disk

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ReplaceFile atomically and durably replaces the content of a file. A reader sees either the old
// or the new content, even after a power failure. A file that already has the content is not
// touched. A new file gets the given mode. An existing file keeps its owner and loses any
// permissions that are not in mode.
//
// The temporary file has a fixed name, so that interrupted calls leave at most one behind.
// Concurrent writers of one file must therefore hold a lock, such as that of [LockDir].
func ReplaceFile(name string, content []byte, mode fs.FileMode) error {
	if old, err := os.ReadFile(name); err == nil && bytes.Equal(old, content) {
		return nil
	}
	temporary := name + ".new"
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(temporary, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, inherit(f, name, mode), f.Sync(), f.Close()); err == nil {
		err = os.Rename(temporary, name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	return SyncDir(vfs.Default, filepath.Dir(name))
}

// inherit gives f the owner and permissions of the file that it is going to replace, if any.
func inherit(f *os.File, name string, mode fs.FileMode) error {
	old, err := os.Stat(name)
	if err != nil {
		return nil
	}
	if owner, ok := old.Sys().(*syscall.Stat_t); ok && os.Geteuid() == 0 {
		if err := f.Chown(int(owner.Uid), int(owner.Gid)); err != nil {
			return err
		}
	}
	return f.Chmod(old.Mode().Perm() & mode)
}

// LockDir waits for an advisory lock on a directory, which excludes other processes and other
// goroutines. It creates no file, and the kernel releases it when the process dies.
func LockDir(dir string) (unlock func(), err error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	for err = syscall.EINTR; err == syscall.EINTR; {
		err = syscall.Flock(int(d.Fd()), syscall.LOCK_EX)
	}
	if err != nil {
		d.Close()
		return nil, &fs.PathError{Op: "lock", Path: dir, Err: err}
	}
	return func() { d.Close() }, nil
}
