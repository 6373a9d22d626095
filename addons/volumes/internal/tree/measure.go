package tree

import (
	"context"
	"errors"
	"hash/maphash"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/wait"
)

// clockTick is longer than the granularity of the kernel's file timestamps.
const clockTick = 20 * time.Millisecond

// ChangesDuring calls f, and reports whether any file of a tree has changed meanwhile.
func ChangesDuring(ctx context.Context, root string, f func() error) (bool, error) {
	seed := maphash.MakeSeed()
	before, err := fingerprint(ctx, root, seed)
	if err != nil {
		return false, err
	}
	// Every write after this pause leaves a newer timestamp than the fingerprint has seen.
	if !wait.For(ctx, clockTick) {
		return false, ctx.Err()
	}
	failure := f()
	after, err := fingerprint(ctx, root, seed)
	return err == nil && after != before, errors.Join(failure, err)
}

// fingerprint hashes the names and change times in a tree.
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
	})
	return sum, err
}

// Usage is what the files of a tree take on disk.
type Usage struct{ Bytes, Inodes int64 }

// Measure adds up a tree's files. A file with several names counts once.
func Measure(ctx context.Context, root string) (Usage, error) {
	var u Usage
	linked := map[uint64]bool{}
	err := walk(ctx, root, func(f *file) error {
		if f.hasOtherNames() {
			if linked[f.stat.Ino] {
				return nil
			}
			linked[f.stat.Ino] = true
		}
		u.Bytes += f.stat.Blocks * 512
		u.Inodes++
		return nil
	})
	return u, err
}

// Written returns how much of an image has been written to, which leaves out reserved blocks.
func Written(ctx context.Context, image string, size int64) (written int64, _ error) {
	f, err := os.Open(image)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	forget(f) // Cached blocks would count as data.
	err = eachExtent(ctx, f, size, func(x extent) error {
		written += x.length
		return nil
	})
	return written, err
}
