package pool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/wait"
)

// clockTick is longer than the granularity of the kernel's file timestamps.
const clockTick = 20 * time.Millisecond

// ErrChanged means that the source of a copy was written to while it was copied.
var ErrChanged = errors.New("the source was written to while it was copied, so the copy would not be consistent: " +
	"stop its writers, or use a file system volume of class local-fixed, which is frozen for the copy")

// holdOff keeps a source from being copied again for holdOffFactor times as long as a failed copy of it
// took. Retries would otherwise keep it frozen, or the disk busy, nearly all the time.
type holdOff struct {
	until time.Time
	cause error
	names []string // of the entries that have failed, at most maxHeldOff
}

const (
	holdOffFactor = 10
	maxHeldOff    = 16
)

// holds reports whether a copy for the entry of that name has to wait. After ErrChanged, a new entry
// gets one attempt, since its user may have stopped the writers for it.
func (h holdOff) holds(name string) bool {
	return time.Now().Before(h.until) && !(errors.Is(h.cause, ErrChanged) && h.isNew(name))
}

func (h holdOff) isNew(name string) bool {
	return len(h.names) < maxHeldOff && !slices.Contains(h.names, name)
}

// copy durably copies the data of source to the new entry e, as it was at one point in time.
func (p *Pool) copy(ctx context.Context, source, e *Entry) error {
	last, _ := p.holdOffs.Load(source.dir)
	h, _ := last.(holdOff)
	if h.holds(e.Name) {
		return h.cause
	}
	start, target := time.Now(), e.Data()
	err := source.whileQuiet(func() error {
		needed, err := source.copySize(ctx)
		if err = cmp.Or(err, p.checkFree(needed, "delete snapshots")); err != nil {
			return err
		}
		return copyUnchanged(ctx, source.Data(), target)
	})
	if err != nil {
		if !errors.Is(err, context.Canceled) {
			if h.isNew(e.Name) {
				h.names = append(h.names, e.Name)
			}
			p.holdOffs.Store(source.dir, holdOff{time.Now().Add(holdOffFactor * time.Since(start)), err, h.names})
		}
		return err
	}
	p.holdOffs.Delete(source.dir)
	copied, err := os.Open(target)
	if err != nil {
		return err
	}
	defer copied.Close()
	if source.Kind == Image {
		return copied.Sync()
	}
	return unix.Syncfs(int(copied.Fd()))
}

// copyUnchanged copies a tree, and returns ErrChanged if any file in it has changed meanwhile.
func copyUnchanged(ctx context.Context, source, target string) error {
	seed := maphash.MakeSeed()
	before, err := fingerprint(ctx, source, seed)
	if err != nil {
		return err
	}
	// Every write after this pause leaves a newer timestamp than the fingerprint has seen.
	if !wait.For(ctx, clockTick) {
		return ctx.Err()
	}
	copyErr := copyTree(ctx, source, target)
	after, err := fingerprint(ctx, source, seed)
	if err == nil && after != before {
		return ErrChanged
	}
	return errors.Join(copyErr, err)
}

// fingerprint hashes the names and change times in a tree, in any order.
func fingerprint(ctx context.Context, root string, seed maphash.Seed) (sum uint64, err error) {
	type state struct {
		path    string
		inode   uint64
		size    int64
		changed unix.Timespec
	}
	err = walk(ctx, root, func(f *file) error {
		sum += maphash.Comparable(seed, state{f.path, f.stat.Ino, f.stat.Size, f.stat.Ctim})
		return nil
	}, nil)
	return sum, err
}

// copyTree copies a file or a directory with owners, modes, times, extended attributes, hard links
// and holes.
func copyTree(ctx context.Context, source, target string) error {
	firstNames := map[uint64]string{}
	create := func(f *file) error {
		to := filepath.Join(target, f.path)
		if f.hasOtherNames() {
			if first, ok := firstNames[f.stat.Ino]; ok {
				return os.Link(first, to)
			}
			firstNames[f.stat.Ino] = to
		}
		switch f.kind() {
		case unix.S_IFDIR:
			return os.Mkdir(to, 0o700)
		case unix.S_IFREG:
			return copyFile(ctx, f, to)
		case unix.S_IFLNK:
			link, err := os.Readlink(f.reference())
			if err != nil {
				return err
			}
			return os.Symlink(link, to)
		default:
			return unix.Mknod(to, f.stat.Mode, int(f.stat.Rdev))
		}
	}
	return walk(ctx, source, create, func(f *file) error { return copyMetadata(f, filepath.Join(target, f.path)) })
}

func copyFile(ctx context.Context, f *file, target string) error {
	from, err := f.open()
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	// XFS and Btrfs share the blocks, which takes no time.
	if unix.IoctlFileClone(int(to.Fd()), int(from.Fd())) != nil {
		err = copySparse(ctx, from, to, f.stat.Size)
	}
	return errors.Join(err, to.Close())
}

func copyMetadata(f *file, target string) error {
	// The owner comes first, because changing it clears set-ID bits and capabilities.
	if err := os.Lchown(target, int(f.stat.Uid), int(f.stat.Gid)); err != nil {
		return err
	}
	// The type is that of the copy, which nobody else can change. A link must not be followed.
	if info, err := os.Lstat(target); err != nil {
		return err
	} else if info.Mode().Type() != os.ModeSymlink {
		if err := unix.Chmod(target, f.stat.Mode&0o7777); err != nil {
			return err
		}
	}
	if err := copyAttributes(f.reference(), target); err != nil {
		return err
	}
	return unix.UtimesNanoAt(unix.AT_FDCWD, target, []unix.Timespec{f.stat.Atim, f.stat.Mtim}, unix.AT_SYMLINK_NOFOLLOW)
}

func copyAttributes(source, target string) error {
	const maxSize = 64 << 10 // the kernel's limit for the list and for a value
	if n, err := unix.Llistxattr(source, nil); err == unix.EOPNOTSUPP || err == nil && n == 0 {
		return nil
	}
	buffer := make([]byte, maxSize)
	n, err := unix.Llistxattr(source, buffer)
	if err != nil {
		return err
	}
	for name := range strings.FieldsFuncSeq(string(buffer[:n]), func(r rune) bool { return r == 0 }) {
		if n, err = unix.Lgetxattr(source, name, buffer); err == nil {
			err = unix.Lsetxattr(target, name, buffer[:n], 0)
		}
		if err != nil {
			return fmt.Errorf("copy attribute %s to %s: %w", name, target, err)
		}
	}
	return nil
}
