package mount

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// Graft bind-mounts source at target without creating target on disk. It covers target's parent
// with a tmpfs and binds the parent's entries back in, except the paths in hide. The caller must
// have a private mount namespace. Graft does nothing if source is at target already.
func Graft(source, target string, hide ...string) error {
	want, err := os.Stat(source)
	if err != nil {
		return err
	}
	if have, err := os.Stat(target); err == nil && os.SameFile(have, want) {
		return nil
	}
	parent := filepath.Dir(target)
	dir, err := os.Open(parent)
	if err != nil {
		return err
	}
	defer dir.Close()
	entries, err := dir.ReadDir(0)
	if err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", parent, "tmpfs", 0, "mode=755"); err != nil {
		return fmt.Errorf("cover %s: %w", parent, err)
	}
	for _, e := range entries {
		// The open descriptor still refers to the directory under the tmpfs.
		from, to := fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), e.Name()), filepath.Join(parent, e.Name())
		if to == target || slices.Contains(hide, to) {
			continue
		}
		if err := bindBack(from, to, e.Type()); err != nil {
			return fmt.Errorf("restore %s: %w", to, err)
		}
	}
	return bindBack(source, target, fs.ModeDir)
}

func bindBack(from, to string, kind fs.FileMode) (err error) {
	switch kind {
	case fs.ModeSymlink:
		link, err := os.Readlink(from)
		if err != nil {
			return err
		}
		return os.Symlink(link, to)
	case fs.ModeDir:
		err = os.Mkdir(to, 0o755)
	default:
		err = os.WriteFile(to, nil, 0o600)
	}
	if err != nil {
		return err
	}
	return unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, "")
}
