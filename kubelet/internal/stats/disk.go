package stats

import (
	"context"
	"os"

	"golang.org/x/sys/unix"
)

// maxDepth bounds the open directories of one walk.
const maxDepth = 1024

// Disk is the space that some files take.
type Disk struct{ Bytes, Inodes int64 }

// Add returns the sum.
func (d Disk) Add(other Disk) Disk { return Disk{d.Bytes + other.Bytes, d.Inodes + other.Inodes} }

// diskUsage adds up the files in dir, as `du -x` does. Containers change the tree meanwhile, so it
// follows no symbolic link and skips what it cannot read. If ctx ends, the result is too low.
func diskUsage(ctx context.Context, dir string) Disk {
	w := &walk{linked: map[uint64]bool{}}
	w.add(ctx, unix.AT_FDCWD, dir, 0)
	return w.total
}

type walk struct {
	device uint64
	linked map[uint64]bool // inodes with several hard links that are counted already
	total  Disk
}

func (w *walk) add(ctx context.Context, parent int, name string, depth int) {
	var s unix.Stat_t
	if unix.Fstatat(parent, name, &s, unix.AT_SYMLINK_NOFOLLOW) != nil {
		return
	}
	if depth == 0 {
		w.device = s.Dev
	}
	if s.Dev != w.device || w.linked[s.Ino] {
		return
	}
	w.total = w.total.Add(Disk{s.Blocks * 512, 1})
	if s.Mode&unix.S_IFMT != unix.S_IFDIR || depth == maxDepth {
		if s.Nlink > 1 {
			w.linked[s.Ino] = true
		}
		return
	}
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	for err == nil && ctx.Err() == nil {
		var names []string
		names, err = dir.Readdirnames(256)
		for _, name := range names {
			w.add(ctx, fd, name, depth+1)
		}
	}
}
