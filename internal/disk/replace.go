package disk

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrNotDurable means that a file was replaced, but that a power failure may bring the old one back.
// A virtual machine's shared folders are such a file system.
var ErrNotDurable = errors.New("the file system cannot sync a directory, so choose a local one")

// ReplaceFile is [Replace] for content in memory. A file that already has the content is not touched.
// An existing file keeps its owner and loses any permissions that are not in mode.
//
// The temporary file is name+".new", so concurrent writers must hold a lock, as of [LockFile].
func ReplaceFile(name string, content []byte, mode fs.FileMode) error {
	if old, err := os.ReadFile(name); err == nil && bytes.Equal(old, content) {
		return nil
	}
	return Replace(name, name+".new", mode, func(f *os.File) error {
		_, err := f.Write(content)
		return errors.Join(err, inherit(f, name, mode))
	})
}

// Replace atomically and durably replaces a file with the one that write has filled. A reader sees
// either the old or the new content, even after a power failure.
//
// temporary is the new file's path until then, in the same directory. With a fixed path, crashes leave
// at most one file behind. A final "*" stands for random text: use that if writers hold no lock, or
// if a user's file could have the path.
func Replace(name, temporary string, mode fs.FileMode, write func(*os.File) error) error {
	if prefix, ok := strings.CutSuffix(temporary, "*"); ok {
		temporary = prefix + rand.Text()
	}
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(temporary, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	if err = write(f); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(temporary, name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	err = SyncDir(vfs.Default, filepath.Dir(name))
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("%w: %w", ErrNotDurable, err)
	}
	return err
}

// inherit gives f the owner and permissions of the file that it is going to replace, if any.
func inherit(f *os.File, name string, mode fs.FileMode) error {
	old, err := os.Stat(name)
	if err != nil {
		return nil
	}
	if os.Geteuid() == 0 {
		if err := f.Chown(Owner(old)); err != nil {
			return err
		}
	}
	return f.Chmod(old.Mode().Perm() & mode)
}

// LockFile locks the directory of a file, which need not exist. If the file is a symbolic link, that is
// the directory of its target. It returns the path to write to.
func LockFile(name string) (target string, unlock func(), err error) {
	if target, err = filepath.EvalSymlinks(name); err != nil {
		target = name
	}
	unlock, err = LockDir(filepath.Dir(target))
	return target, unlock, err
}
