//go:build linux && !client

package host

import (
	"io/fs"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"
)

// MatchesAny reports whether a path matches one of the glob patterns.
func MatchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(pattern, name) // the patterns are well-formed
		return ok
	})
}

// RemoveIfEmpty leaves a directory that has content, is a mount point, or is a symbolic link.
func RemoveIfEmpty(dir string) error {
	if err := unix.Rmdir(dir); err != nil && err != unix.ENOTEMPTY && err != unix.EBUSY && err != unix.ENOTDIR {
		return &fs.PathError{Op: "remove", Path: dir, Err: err}
	}
	return nil
}

// NamesIn returns the names of a directory's entries.
func NamesIn(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, err
}
