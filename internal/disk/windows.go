//go:build windows

package disk

import (
	"errors"
	"io/fs"
)

// LockDir fails, because Windows cannot lock a directory. Only masters and nodes depend on the lock.
func LockDir(dir string) (unlock func(), err error) {
	return nil, &fs.PathError{Op: "lock", Path: dir, Err: errors.ErrUnsupported}
}

// Owner returns -1 twice, because Windows has no numeric owners.
func Owner(fs.FileInfo) (uid, gid int) { return -1, -1 }
