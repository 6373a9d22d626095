package tree

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// file is a directory entry that walk has found.
type file struct {
	parent int    // descriptor of its directory
	name   string // in that directory
	path   string // relative to the root of the walk, which is "."
	stat   unix.Stat_t
}

func (f *file) kind() uint32        { return f.stat.Mode & unix.S_IFMT }
func (f *file) hasOtherNames() bool { return f.kind() != unix.S_IFDIR && f.stat.Nlink > 1 }

func (f *file) lstat() error {
	return unix.Fstatat(f.parent, f.name, &f.stat, unix.AT_SYMLINK_NOFOLLOW)
}

// reference returns a path that resolves no directory by name. It is safe for the calls that do not
// follow a link in the last element.
func (f *file) reference() string { return fmt.Sprintf("/proc/self/fd/%d/%s", f.parent, f.name) }

// open opens the file for reading. It returns errVanished if the name refers to another file now.
// The check comes first, because merely opening a device or a pipe has effects.
func (f *file) open() (*os.File, error) {
	handle, err := unix.Openat(f.parent, f.name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(handle)
	var now unix.Stat_t
	if err := unix.Fstat(handle, &now); err != nil {
		return nil, err
	}
	if now.Ino != f.stat.Ino || now.Mode&unix.S_IFMT != f.kind() {
		return nil, errVanished
	}
	name := fmt.Sprint("/proc/self/fd/", handle)
	fd, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NOATIME, 0)
	if err == unix.EPERM { // Only root and the owner may leave the access time alone.
		fd, err = unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), f.path), nil
}

// errVanished means that a file was removed or replaced during a walk. The walk skips it.
const errVanished = unix.ENOENT

// walk calls enter for root and everything below it, depth first. Containers may
// change the tree meanwhile, so walk works on descriptors and follows no symbolic link.
func walk(ctx context.Context, root string, enter func(*file) error) error {
	return (&walker{enter: enter}).run(ctx, root)
}

// walkSorted is walk in the order of the names, for which it holds all those of a directory.
func walkSorted(ctx context.Context, root string, enter func(*file) error) error {
	return (&walker{enter: enter, sorted: true}).run(ctx, root)
}

type walker struct {
	enter  func(*file) error
	sorted bool
	memory budget
}

// budget bounds the bytes of names in memory, so that no volume can get the node's driver killed.
type budget int

// Limits of a budget. That of [Copy] is what fits the driver's memory limit with the garbage collector's
// overhead, so it refuses only what could not succeed.
const (
	maxNameBytes     = 192 << 20
	maxCopyNameBytes = 448 << 20
)

func (b *budget) take(bytes int, limit budget) error {
	if *b += budget(bytes); *b > limit {
		return errors.New("the volume has millions of hard links, or of files in one directory: spread them over more volumes or directories")
	}
	return nil
}

func (w *walker) run(ctx context.Context, root string) error {
	parent, err := os.Open(filepath.Dir(root))
	if err != nil {
		return err
	}
	defer parent.Close()
	if _, err := os.Lstat(root); err != nil {
		return err
	}
	return w.visit(ctx, &file{parent: int(parent.Fd()), name: filepath.Base(root), path: "."})
}

func (w *walker) visit(ctx context.Context, f *file) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(f.path) > unix.PathMax { // This also bounds the recursion and its open directories.
		return &fs.PathError{Op: "read", Path: f.path[:100] + "...", Err: unix.ENAMETOOLONG}
	}
	err := f.lstat()
	if err == nil {
		err = w.enter(f)
	}
	if err == nil && f.kind() == unix.S_IFDIR {
		err = w.visitChildren(ctx, f)
	}
	if err == errVanished {
		return nil
	}
	if errno, bare := err.(unix.Errno); bare {
		return &fs.PathError{Op: "process", Path: f.path, Err: errno}
	}
	return err
}

func (w *walker) visitChildren(ctx context.Context, f *file) error {
	dir, err := f.open()
	if err != nil {
		return err
	}
	defer dir.Close()
	var names []string
	for before, more := w.memory, true; more; {
		batch, err := dir.Readdirnames(1024)
		if more = err == nil; !more && err != io.EOF && !os.IsNotExist(err) {
			return err
		}
		for _, name := range batch {
			if err := w.memory.take(len(name)+16, maxNameBytes); err != nil {
				return err
			}
		}
		if names = append(names, batch...); more && w.sorted {
			continue
		}
		slices.Sort(names)
		for _, name := range slices.Compact(names) { // A name that is created anew may be read twice.
			if err := w.visit(ctx, &file{parent: int(dir.Fd()), name: name, path: filepath.Join(f.path, name)}); err != nil {
				return err
			}
		}
		names, w.memory = names[:0], before
	}
	return nil
}
