//go:build linux && !client

package remote

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
)

// LockHolder describes the run that holds the lock of this host, or returns "" if none does.
func LockHolder() (string, error) {
	f, err := os.Open(lockFile)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // only root's hosts are locked
		return "", nil
	} else if err != nil {
		return "", err
	}
	defer f.Close()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB); !errors.Is(err, syscall.EWOULDBLOCK) {
		return "", err
	}
	holder, err := io.ReadAll(f)
	return cmp.Or(strings.TrimSpace(string(holder)), "a run over SSH"), err
}
