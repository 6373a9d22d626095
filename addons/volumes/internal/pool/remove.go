package pool

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/mount"
)

// Remove deletes the pool in dir, which must not be open. Files that are not the pool's stay, and
// so does dir if it is a mount point or a symbolic link.
func Remove(dir string) error {
	inside, outside := idFiles(dir)
	errs := []error{os.RemoveAll(outside), os.RemoveAll(inside)}
	for _, name := range []string{string(Volumes), string(Snapshots), temporaryDir, sharesDir, provisioningDir} {
		errs = append(errs, mount.RemoveAll(filepath.Join(dir, name)))
	}
	_ = unix.Rmdir(dir)
	return errors.Join(errs...)
}
