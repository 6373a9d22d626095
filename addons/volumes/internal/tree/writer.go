package tree

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

const dropBehindBytes = 8 << 20

// writer applies records. It reaches each file through the descriptor of a directory that an
// earlier record has named, and follows no symbolic link.
type writer struct {
	root   string
	parent int // of the root
	// open are the last entry and its directories. Each gets its metadata when it is left.
	open []*openEntry
}

type openEntry struct {
	at     file
	entry  entry
	handle *os.File // of a directory or a regular file
	end    int64    // of the last write
}

func write(root string, do func(*writer) error) error {
	parent, err := os.Open(filepath.Dir(root))
	if err != nil {
		return err
	}
	defer parent.Close()
	w := &writer{root: root, parent: int(parent.Fd())}
	defer func() {
		for _, o := range w.open {
			o.handle.Close()
		}
	}()
	for err = do(w); err == nil && len(w.open) > 0; {
		err = w.leave()
	}
	return err
}

func (w *writer) top() *openEntry { return w.open[len(w.open)-1] }

func (w *writer) apply(r record) error {
	switch r.typ {
	case endRecord:
		return nil
	case dataRecord, zeroRecord:
		if len(w.open) > 0 {
			return w.top().write(r)
		}
	case entryRecord, removeRecord:
		at, err := w.locate(r.path)
		switch {
		case err != nil:
		case r.typ == entryRecord:
			err = w.enter(&openEntry{at: at, entry: r.entry})
		case r.path == ".":
			err = ErrMalformed
		default:
			err = os.RemoveAll(at.reference())
		}
		if err != nil {
			return fmt.Errorf("write %q: %w", r.path, err)
		}
		return nil
	}
	return ErrMalformed
}

// locate leaves all entries that do not contain name.
func (w *writer) locate(name string) (file, error) {
	if name == "." && len(w.open) == 0 {
		return file{parent: w.parent, name: filepath.Base(w.root)}, nil
	}
	for dir := path.Dir(name); len(w.open) > 0 && isInside(name); {
		if o := w.top(); o.entry.path == dir && o.entry.kind() == unix.S_IFDIR {
			return file{parent: int(o.handle.Fd()), name: path.Base(name)}, nil
		}
		if err := w.leave(); err != nil {
			return file{}, err
		}
	}
	return file{}, ErrMalformed
}

func isInside(name string) bool {
	return name != "." && name == path.Clean(name) && filepath.IsLocal(name)
}

func (w *writer) enter(o *openEntry) (err error) {
	isRoot := len(w.open) == 0
	if !isRoot && (o.entry.fresh || o.entry.firstName != "") {
		if err = w.create(o); errors.Is(err, unix.EEXIST) {
			if err = os.RemoveAll(o.at.reference()); err == nil {
				err = w.create(o)
			}
		}
		if o.entry.firstName != "" { // It has its metadata, and may be of any type.
			return err
		}
	} else if err = o.at.lstat(); err == nil && o.at.kind() != o.entry.kind() {
		err = errors.New("the copy has a file of another type")
	}
	switch {
	case err != nil, o.handle != nil:
	case o.entry.kind() == unix.S_IFDIR:
		err = o.openWith(unix.O_DIRECTORY)
	case o.entry.kind() == unix.S_IFREG:
		err = o.openWith(unix.O_WRONLY)
	}
	if err != nil {
		return err
	}
	if w.open = append(w.open, o); isRoot && o.entry.fresh {
		return o.empty()
	}
	return nil
}

func (w *writer) create(o *openEntry) error {
	switch e, at := &o.entry, &o.at; {
	case e.firstName != "":
		return lookUp(w.root, e.firstName, func(first *file) error { return unix.Linkat(first.parent, first.name, at.parent, at.name, 0) })
	case e.kind() == unix.S_IFDIR:
		return unix.Mkdirat(at.parent, at.name, 0o700)
	case e.kind() == unix.S_IFREG:
		return o.openWith(unix.O_WRONLY | unix.O_CREAT | unix.O_EXCL)
	case e.kind() == unix.S_IFLNK:
		return unix.Symlinkat(e.target, at.parent, at.name)
	default:
		return unix.Mknodat(at.parent, at.name, e.kind()|0o600, int(e.device))
	}
}

func (w *writer) leave() (err error) {
	o := w.top()
	w.open = w.open[:len(w.open)-1]
	if o.entry.hasContent() && (!o.entry.fresh || o.end < o.entry.size) {
		err = o.handle.Truncate(o.entry.size)
	}
	if o.handle != nil {
		err = cmp.Or(err, o.handle.Close())
	}
	if err = cmp.Or(err, setMetadata(&o.at, &o.entry)); err != nil {
		return fmt.Errorf("finish %q: %w", o.entry.path, err)
	}
	return nil
}

func (o *openEntry) openWith(flags int) error {
	fd, err := unix.Openat(o.at.parent, o.at.name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err == nil {
		o.handle = os.NewFile(uintptr(fd), o.entry.path)
	}
	return err
}

func (o *openEntry) empty() error {
	if o.entry.kind() != unix.S_IFDIR {
		return o.handle.Truncate(0)
	}
	names, err := o.handle.Readdirnames(0)
	for _, name := range names {
		err = cmp.Or(err, os.RemoveAll((&file{parent: int(o.handle.Fd()), name: name}).reference()))
	}
	return err
}

func (o *openEntry) write(r record) error {
	if !o.entry.hasContent() || r.offset > o.entry.size-r.length {
		return ErrMalformed
	}
	fd := int(o.handle.Fd())
	if r.typ == zeroRecord {
		if err := unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, r.offset, r.length); err != unix.EOPNOTSUPP {
			return err
		}
		r.bytes = zeros[:r.length]
	}
	_, err := o.handle.WriteAt(r.bytes, r.offset)
	if o.end = r.offset + r.length; r.length == segmentBytes {
		// Writing early keeps the final sync short, for the other users of the disk too.
		_ = unix.SyncFileRange(fd, r.offset, r.length, unix.SYNC_FILE_RANGE_WRITE)
		// A large copy reuses its own pages, and leaves the cache to the node's pods.
		if r.offset >= 2*dropBehindBytes && r.offset%dropBehindBytes == 0 {
			_ = unix.Fadvise(fd, 0, r.offset-dropBehindBytes, unix.FADV_DONTNEED)
		}
	}
	return err
}

// lookUp calls do with a file of a tree. It follows no symbolic link.
func lookUp(root, name string, do func(*file) error) error {
	f := &file{parent: unix.AT_FDCWD, name: root, path: name}
	if isInside(name) {
		for element := range strings.SplitSeq(name, "/") {
			dir, err := unix.Openat(f.parent, f.name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
			if err != nil {
				return err
			}
			defer unix.Close(dir)
			f.parent, f.name = dir, element
		}
	} else if name != "." {
		return ErrMalformed
	}
	if err := f.lstat(); err != nil {
		return err
	}
	return do(f)
}
