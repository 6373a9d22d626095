// Package mount creates bind, tmpfs and hugetlbfs mounts, and removes directories that may contain
// mounts.
package mount

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Points lists the mount points at or below dir, the outermost first. Like the kernel, it names
// them by paths without symbolic links.
func Points(dir string) (points []string, _ error) {
	dir, err := resolve(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	mounts, err := mountinfo.GetMounts(nil)
	for _, m := range mounts {
		if within(m.Mountpoint, dir) {
			points = append(points, m.Mountpoint)
		}
	}
	return points, err
}

func resolve(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}

func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// Detach lazily unmounts everything at or below dir, innermost first. A busy mount remains usable
// by the processes that have it open.
func Detach(dir string) error {
	points, err := Points(dir)
	if err != nil {
		return fmt.Errorf("list mounts: %w", err)
	}
	// A bind mount of a shared mount is its peer: unmounting something below the copy would unmount
	// it below the original too. A slave mount propagates nothing back.
	for _, point := range points {
		err := unix.Mount("", point, "", unix.MS_SLAVE|unix.MS_REC, "")
		// The root of an NFS mount is stale once it has been deleted. It can still be unmounted.
		if err != nil && err != unix.EINVAL && err != unix.ENOENT && err != unix.ESTALE {
			return fmt.Errorf("stop mount propagation from %s: %w", point, err)
		}
	}
	var errs []error
	for _, point := range slices.Backward(points) {
		// A mount may disappear concurrently when a container exits.
		err := unix.Unmount(point, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		if err != nil && err != unix.EINVAL && err != unix.ENOENT {
			errs = append(errs, fmt.Errorf("unmount %s: %w", point, err))
		}
	}
	return errors.Join(errs...)
}

// RemoveAll unmounts everything at or below dir and then deletes dir. It deletes nothing while a
// mount remains, because the files in a bind mount belong to somebody else.
func RemoveAll(dir string) error {
	if err := Detach(dir); err != nil {
		return err
	}
	left, err := Points(dir)
	if err != nil {
		return fmt.Errorf("list mounts: %w", err)
	}
	if len(left) > 0 {
		return fmt.Errorf("remove %s: %s is still mounted", dir, left[0])
	}
	parent, err := unix.Open(filepath.Dir(filepath.Clean(dir)), unix.O_PATH|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(parent)
		err = removeTree(parent, filepath.Base(dir))
	}
	if err != nil && err != unix.ENOENT {
		return fmt.Errorf("remove %s: %w", dir, err)
	}
	return nil
}

// removeTree is like os.RemoveAll, but fails at a mount point. A mount call that was given up long
// ago can still succeed at any moment.
func removeTree(parent int, name string) error {
	err := unix.Unlinkat(parent, name, 0)
	if err == unix.EISDIR {
		if err = removeContent(parent, name); err == nil {
			err = unix.Unlinkat(parent, name, unix.AT_REMOVEDIR)
		}
	}
	if err != nil && err != unix.ENOENT {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

func removeContent(parent int, name string) error {
	fd, err := unix.Openat2(parent, name, &unix.OpenHow{
		Flags: unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_XDEV | unix.RESOLVE_NO_SYMLINKS,
	})
	if err == unix.EXDEV {
		return errors.New("is still mounted")
	} else if err != nil {
		return err
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	for _, name := range names {
		err = cmp.Or(err, removeTree(fd, name))
	}
	return err
}

// Memory mounts a tmpfs at dir with a size limit in bytes. Zero means half of the host's memory.
func Memory(dir string, bytes int64) error {
	options := "mode=0777"
	if bytes > 0 {
		options += fmt.Sprintf(",size=%d", bytes)
	}
	// Keep secrets out of swap. Linux has this option since 6.4, and not inside a user namespace.
	err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, options+",noswap")
	if err == unix.EINVAL {
		err = unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, options)
	}
	if err != nil {
		return fmt.Errorf("mount tmpfs at %s: %w", dir, err)
	}
	return nil
}

// HugePages mounts a hugetlbfs at dir with a page size in bytes.
func HugePages(dir string, pageSize int64) error {
	if err := unix.Mount("nodev", dir, "hugetlbfs", unix.MS_NOSUID|unix.MS_NODEV, fmt.Sprintf("pagesize=%d", pageSize)); err != nil {
		return fmt.Errorf("mount hugetlbfs at %s: %w", dir, err)
	}
	return nil
}

// Beneath bind-mounts the subpath root/path at target, non-recursively. It rejects symlinks in path
// that escape root, even if they change concurrently, because it opens the file once and mounts
// that descriptor. It creates target as a file or a directory, as needed.
func Beneath(root, path, target string) error {
	dir, err := unix.Open(root, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", root, err)
	}
	defer unix.Close(dir)
	fd, err := unix.Openat2(dir, path, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS})
	if err != nil {
		return fmt.Errorf("open %s in %s: %w", path, root, err)
	}
	defer unix.Close(fd)
	var stat unix.Stat_t
	if err := unix.Fstat(fd, &stat); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o700); err != nil {
		return err
	}
	if stat.Mode&unix.S_IFMT == unix.S_IFDIR {
		err = os.MkdirAll(target, 0o700)
	} else {
		err = os.WriteFile(target, nil, 0o600)
	}
	if err != nil {
		return err
	}
	if err := unix.Mount(fmt.Sprintf("/proc/self/fd/%d", fd), target, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind %s in %s to %s: %w", path, root, target, err)
	}
	return nil
}
