package pool

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/xebec-io/xebec/addons/volumes/internal/tree"
)

// maxHeadroom is twice the kubelet's default eviction threshold for large disks.
const maxHeadroom = 4 << 30

// ErrNoSpace means that the pool's disk cannot hold what was asked for.
var ErrNoSpace = errors.New("not enough free space")

// Free returns how many bytes new volumes and snapshots may take. It leaves out a tenth of the
// disk, but at most 4 GiB, so that a new volume does not make the kubelet evict pods.
func (p *Pool) Free() (int64, error) {
	room, err := p.room()
	return max(room, 0), err
}

// room is like Free, but negative if a part of the headroom is used.
func (p *Pool) room() (int64, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(p.dir, &s); err != nil {
		return 0, &fs.PathError{Op: "statfs", Path: p.dir, Err: err}
	}
	headroom := min(int64(s.Blocks)*s.Frsize/10, maxHeadroom)
	return int64(s.Bavail)*s.Frsize - headroom, nil
}

// CheckFree returns an error that wraps [ErrNoSpace] unless the pool has room for bytes more.
// It first deletes kept volumes, if that makes enough room.
func (p *Pool) CheckFree(bytes int64) error { return p.checkFree(bytes, "ask for less") }

func (p *Pool) checkFree(bytes int64, remedy string) error {
	free, err := p.Free()
	if err == nil && bytes > free {
		if free, err = p.Capacity(); err == nil && bytes <= free {
			p.makeRoom(context.Background(), bytes) // It has a timeout.
			free, err = p.Free()
		}
	}
	if err != nil || bytes <= free {
		return err
	}
	return fmt.Errorf("%w: %s more are needed and %s are free for volumes; %s, or free space in %s",
		ErrNoSpace, FormatBytes(bytes), FormatBytes(free), remedy, p.dir)
}

// FormatBytes writes a size as Kubernetes does, rounded down to MiB if it is larger than that.
func FormatBytes(bytes int64) string {
	if bytes > 1<<20 {
		bytes &^= 1<<20 - 1
	}
	return resource.NewQuantity(bytes, resource.BinarySI).String()
}

// allocate creates or extends an image and reserves its blocks, so that writes to the volume do not
// fail when others fill the disk.
func (p *Pool) allocate(path string, bytes int64) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := p.reserve(f, bytes); err != nil {
		return err
	}
	return f.Sync()
}

func (p *Pool) reserve(f *os.File, bytes int64) error {
	p.allocation.Lock()
	defer p.allocation.Unlock()
	var before unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &before); err != nil {
		return err
	}
	if err := p.CheckFree(bytes - before.Blocks*512); err != nil {
		return err
	}
	err := unix.Fallocate(int(f.Fd()), 0, 0, bytes)
	if err == unix.EOPNOTSUPP {
		return f.Truncate(max(bytes, before.Size))
	}
	if err != nil {
		// A call that fails may have taken a part of the blocks.
		return errors.Join(&fs.PathError{Op: "allocate", Path: f.Name(), Err: err}, f.Truncate(before.Size))
	}
	return nil
}

// Usage adds up the entry's files.
func (e *Entry) Usage(ctx context.Context) (tree.Usage, error) { return tree.Measure(ctx, e.Data()) }
