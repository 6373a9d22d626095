package pool

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/mount"
)

// Remove deletes the pool in dir, which must not be open, and its named pools. Other files stay, and
// so does dir if it is a mount point or a symbolic link.
func Remove(dir string) error {
	dirs, err := Dirs(dir)
	for _, named := range dirs[1:] {
		if _, unused := os.Stat(named + ".id"); unused == nil {
			err = errors.Join(err, Remove(named))
		}
	}
	_ = unix.Rmdir(filepath.Join(dir, namedDir))
	inside, outside := idFiles(dir)
	errs := []error{err, os.RemoveAll(outside), os.RemoveAll(inside)}
	for _, name := range []string{string(Volumes), string(Snapshots), temporaryDir, sharesDir, provisioningDir} {
		errs = append(errs, mount.RemoveAll(filepath.Join(dir, name)))
	}
	_ = unix.Rmdir(dir)
	return errors.Join(errs...)
}
