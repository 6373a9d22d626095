package diskspace

import (
	"context"
	"os"

	"golang.org/x/sys/unix"
)

// maxDepth bounds the open directories of one walk.
const maxDepth = 1024

// Usage is the space that some files take.
type Usage struct{ Bytes, Inodes int64 }

// Add returns the sum.
func (u Usage) Add(other Usage) Usage { return Usage{u.Bytes + other.Bytes, u.Inodes + other.Inodes} }

// Measure adds up the files in dir, as `du -x` does. Containers change the tree meanwhile, so it
// follows no symbolic link and skips what it cannot read. If ctx ends, the result is too low.
func Measure(ctx context.Context, dir string) Usage {
	w := &walk{linked: map[uint64]bool{}}
	return w.measure(ctx, unix.AT_FDCWD, []string{dir})
}

type walk struct {
	device uint64
	linked map[uint64]bool // inodes with several hard links that are counted already
	// claim, if set, sees each entry after those below it. What it claims does not count for the parent.
	claim func(path []string, u Usage) bool
}

func (w *walk) measure(ctx context.Context, parent int, path []string) Usage {
	u := w.sum(ctx, parent, path)
	if w.claim != nil && w.claim(path, u) {
		return Usage{}
	}
	return u
}

func (w *walk) sum(ctx context.Context, parent int, path []string) (total Usage) {
	name, depth := path[len(path)-1], len(path)-1
	var s unix.Stat_t
	if unix.Fstatat(parent, name, &s, unix.AT_SYMLINK_NOFOLLOW) != nil {
		return total
	}
	if depth == 0 {
		w.device = uint64(s.Dev)
	}
	if uint64(s.Dev) != w.device || w.linked[s.Ino] {
		return total
	}
	total = Usage{s.Blocks * 512, 1}
	if s.Mode&unix.S_IFMT != unix.S_IFDIR || depth == maxDepth {
		if s.Nlink > 1 {
			w.linked[s.Ino] = true
		}
		return total
	}
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return total
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	for err == nil && ctx.Err() == nil {
		var names []string
		names, err = dir.Readdirnames(256)
		for _, name := range names {
			total = total.Add(w.measure(ctx, fd, append(path, name)))
		}
	}
	return total
}
