package volume

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"k8s.io/utils/ptr"
)

const (
	currentLink = "..data"
	newLink     = "..data_new"
)

// publish atomically updates dir to contain the given files, and reports whether anything changed.
// It uses the layout of upstream's AtomicWriter, which programs in containers watch for changes:
//
//	dir/KEY    -> ..data/KEY
//	dir/..data -> ..N           replaced atomically by a rename
//	dir/..N/KEY                 the content
//
// Renaming the ..data symlink is the commit point. A crash leaves at most an unreferenced ..N
// directory, which the next publish removes.
//
// All access goes through an os.Root, so a symlink in the volume cannot redirect a write outside
// it.
func publish(dir string, want Files, group *int64) (changed bool, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false, err
	}
	defer root.Close()
	current, err := root.Readlink(currentLink)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if current != "" && same(root, current, want, group) {
		return false, links(root, current, want)
	}

	number, _ := strconv.Atoi(strings.TrimPrefix(current, ".."))
	next := ".." + strconv.Itoa(number+1)
	if err := errors.Join(root.RemoveAll(next), root.RemoveAll(newLink)); err != nil {
		return false, err
	}
	if err := writeAll(root, next, want, group); err != nil {
		return false, err
	}
	if err := root.Symlink(next, newLink); err != nil {
		return false, err
	}
	if err := root.Rename(newLink, currentLink); err != nil {
		return false, err
	}
	return true, links(root, next, want)
}

// links creates the user-visible symlinks, and removes stale symlinks and old data directories.
// Other entries are mount points of nested volumes. Removing one would unmount it in the container.
func links(root *os.Root, current string, want Files) error {
	visible := map[string]bool{}
	for path := range want {
		first, _, _ := strings.Cut(path, "/")
		visible[first] = true
	}
	entries, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := e.Name()
		if visible[name] || name == currentLink || name == current {
			delete(visible, name)
			continue
		}
		if e.Type() == fs.ModeSymlink || strings.HasPrefix(name, "..") {
			if err := root.RemoveAll(name); err != nil {
				return err
			}
		}
	}
	for name := range visible {
		if err := root.Symlink(filepath.Join(currentLink, name), name); err != nil {
			return err
		}
	}
	return nil
}

func writeAll(root *os.Root, dir string, want Files, group *int64) error {
	if err := makeDirs(root, dir); err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(want)) {
		full := filepath.Join(dir, path)
		if err := makeDirs(root, filepath.Dir(full)); err != nil {
			return err
		}
		f, err := root.OpenFile(full, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = f.Write(want[path].Data)
		if err == nil {
			err = f.Chown(int(ptr.Deref(want[path].owner, -1)), int(ptr.Deref(group, -1)))
		}
		if err := errors.Join(err, f.Chmod(want[path].mode(group)), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// makeDirs creates world-readable directories, regardless of the umask.
func makeDirs(root *os.Root, dir string) error {
	err := root.MkdirAll(dir, 0o755)
	for ; err == nil && dir != "."; dir = filepath.Dir(dir) {
		err = root.Chmod(dir, 0o755)
	}
	return err
}

// mode returns the file's mode, with read access for the pod's fsGroup if it has one.
func (f File) mode(group *int64) fs.FileMode {
	if group != nil {
		return f.Mode | 0o440
	}
	return f.Mode
}

// same reports whether dir holds the wanted files.
func same(root *os.Root, dir string, want Files, group *int64) bool {
	count := 0
	err := fs.WalkDir(root.FS(), dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		count++
		file, ok := want[strings.TrimPrefix(path, dir+"/")]
		if !ok || !holds(root, path, file.Data, file.mode(group)) {
			return fmt.Errorf("%s differs", path)
		}
		return nil
	})
	return err == nil && count == len(want)
}

// holds reports whether path is a regular file with this content and mode. It never blocks on a
// FIFO.
func holds(root *os.Root, path string, data []byte, mode fs.FileMode) bool {
	f, err := root.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Mode() != mode {
		return false
	}
	have, err := io.ReadAll(io.LimitReader(f, int64(len(data))+1))
	return err == nil && bytes.Equal(have, data)
}
