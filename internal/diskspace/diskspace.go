// Package diskspace deals with full disks. A [Disk] tells whether it is full and what fills it, and
// a [Reserve] sets space aside for that time.
package diskspace

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"
)

// Disk is the state of a file system. One without a limit on bytes or inodes has 0 for them.
type Disk struct {
	Total     Usage
	Free      Usage
	Available Usage // Free, without what only root may use
}

// Of measures the file system that holds path.
func Of(path string) (Disk, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil {
		return Disk{}, fmt.Errorf("measure the file system of %s: %w", path, err)
	}
	usage := func(blocks, inodes uint64) Usage { return Usage{int64(blocks) * int64(s.Bsize), int64(inodes)} }
	return Disk{Total: usage(s.Blocks, s.Files), Free: usage(s.Bfree, s.Ffree), Available: usage(s.Bavail, s.Ffree)}, nil
}

// Margin returns how much of a disk of this size must be available, or it counts as full.
func Margin(total Usage) Usage {
	return Usage{min(512<<20, total.Bytes/50), min(1000, total.Inodes/50)}
}

// Full reports whether less than the margin is available.
func (d Disk) Full() bool { return d.Available.Bytes < Margin(d.Total).Bytes || d.OutOfInodes() }

// OutOfInodes reports whether the disk is full by the number of its files.
func (d Disk) OutOfInodes() bool {
	return d.Total.Inodes > 0 && d.Available.Inodes < Margin(d.Total).Inodes
}

// String says what is left.
func (d Disk) String() string { return d.format(d.Available) + " of " + d.format(d.Total) + " left" }

// scarce returns the part of u that the disk lacks.
func (d Disk) scarce(u Usage) int64 {
	if d.OutOfInodes() {
		return u.Inodes
	}
	return u.Bytes
}

func (d Disk) format(u Usage) string {
	if d.OutOfInodes() {
		return fmt.Sprint(u.Inodes, " inodes")
	}
	return humanize.IBytes(uint64(u.Bytes))
}

// Largest names up to three files or directories below root that each take a tenth of the used
// space. A directory counts only for what is not in such an entry below it. If ctx ends, the result
// covers what was read until then.
func (d Disk) Largest(ctx context.Context, root string) string {
	type entry struct {
		path  string
		usage Usage
	}
	var large []entry
	least := max((d.scarce(d.Total)-d.scarce(d.Free))/10, 1)
	w := walk{linked: map[uint64]bool{}, claim: func(path []string, u Usage) bool {
		if d.scarce(u) < least {
			return false
		}
		large = append(large, entry{filepath.Join(path...), u})
		return true
	}}
	w.measure(ctx, unix.AT_FDCWD, []string{root})
	slices.SortStableFunc(large, func(a, b entry) int { return cmp.Compare(d.scarce(b.usage), d.scarce(a.usage)) })
	var names []string
	for _, e := range large[:min(len(large), 3)] {
		names = append(names, fmt.Sprintf("%.200q (%s)", e.path, d.format(e.usage))) // Pods choose file names.
	}
	return strings.Join(names, ", ")
}

// MountPoint returns the topmost directory above path that is on the same file system.
func MountPoint(path string) string {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	for {
		var own, above unix.Stat_t
		parent := filepath.Dir(path)
		if parent == path || unix.Stat(path, &own) == nil && (unix.Stat(parent, &above) != nil || above.Dev != own.Dev) {
			return path
		}
		path = parent
	}
}
