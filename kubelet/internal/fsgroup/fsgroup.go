// Package fsgroup gives a pod's fsGroup access to the files of a volume.
package fsgroup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

const (
	fileBits = 0o660
	dirBits  = 0o770 | unix.S_ISGID

	// maxDepth bounds the open directories of one walk.
	maxDepth = 1024
)

// Matches reports whether dir itself already has the group and the permissions that Apply sets.
func Matches(dir string, group int64) bool {
	var s unix.Stat_t
	return unix.Lstat(dir, &s) == nil && int64(s.Gid) == group && s.Mode&dirBits == dirBits
}

// Apply makes dir and everything in it belong to the group, and readable and writable for it.
//
// Containers may change the tree meanwhile, so Apply works on descriptors and follows no symbolic
// link. It changes dir last, so that Matches is false after an interruption. It continues after a
// file that it cannot change, and returns the first such error.
func Apply(ctx context.Context, dir string, group int64) error {
	return apply(ctx, unix.AT_FDCWD, dir, dir, int(group), 0)
}

func apply(ctx context.Context, parent int, name, path string, group, depth int) error {
	fd, err := unix.Openat(parent, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err == unix.ENOENT && depth > 0 {
		return nil
	} else if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(fd)
	var s unix.Stat_t
	if err := unix.Fstat(fd, &s); err != nil {
		return fmt.Errorf("stat %s: %w", path, err)
	}
	var inside error
	mode := s.Mode&0o7777 | fileBits
	if s.Mode&unix.S_IFMT == unix.S_IFDIR {
		mode |= dirBits
		inside = applyInside(ctx, fd, path, group, depth)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	chown := int(s.Gid) != group
	if chown {
		err = unix.Fchownat(fd, "", -1, group, unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW)
	}
	// chown clears the setuid and setgid bits, so the mode is set again after it.
	if s.Mode&unix.S_IFMT != unix.S_IFLNK && (chown || mode != s.Mode&0o7777) {
		err = cmp.Or(err, unix.Chmod("/proc/self/fd/"+strconv.Itoa(fd), mode))
	}
	if err != nil {
		err = fmt.Errorf("change %s: %w", path, err)
	}
	return cmp.Or(inside, err)
}

func applyInside(ctx context.Context, pathFD int, path string, group, depth int) (first error) {
	if depth == maxDepth {
		return fmt.Errorf("directories are nested more than %d deep", maxDepth)
	}
	fd, err := unix.Openat(pathFD, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", path, err)
	}
	dir := os.NewFile(uintptr(fd), path)
	defer dir.Close()
	for ctx.Err() == nil {
		names, err := dir.Readdirnames(256)
		for _, name := range names {
			first = cmp.Or(first, apply(ctx, fd, name, filepath.Join(path, name), group, depth+1))
		}
		if err == io.EOF {
			break
		} else if err != nil {
			return cmp.Or(first, err)
		}
	}
	return first
}
