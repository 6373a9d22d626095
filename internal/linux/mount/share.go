package mount

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Share makes sure that dir is on a shared mount, so that mounts below it propagate between the
// host and containers. If that takes a bind mount of dir onto itself, it calls willBind first.
func Share(dir string, willBind func() error) error {
	dir, err := resolve(dir)
	if err != nil {
		return err
	}
	id, err := mountID(dir)
	if err != nil {
		return fmt.Errorf("find the mount of %s: %w", dir, err)
	}
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return err
	}
	on := &mountinfo.Info{}
	var below []string
	for _, m := range mounts {
		if m.ID == id {
			on = m
		} else if m.Parent == id && within(m.Mountpoint, dir) {
			below = append(below, m.Mountpoint)
		}
	}
	if isShared(on) {
		return nil
	}
	if on.Mountpoint != dir {
		if err := willBind(); err != nil {
			return err
		}
		if err := bindSelf(dir, below); err != nil {
			return fmt.Errorf("bind %s onto itself: %w", dir, err)
		}
	}
	if err := unix.Mount("", dir, "", unix.MS_SHARED|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("make %s a shared mount: %w", dir, err)
	}
	return nil
}

func isShared(m *mountinfo.Info) bool { return strings.Contains(m.Optional, "shared:") }

// mountID returns the ID of the mount that path is on. statx knows it only since Linux 5.8.
func mountID(path string) (int, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	info, err := os.ReadFile(fmt.Sprintf("/proc/self/fdinfo/%d", fd))
	if err != nil {
		return 0, err
	}
	_, id, _ := strings.Cut(string(info), "mnt_id:\t")
	id, _, _ = strings.Cut(id, "\n")
	return strconv.Atoi(id)
}

// bindSelf makes dir a mount point, and moves the mounts below it onto the new mount. A recursive
// bind would leave the originals hidden, and their mount points could never be removed.
func bindSelf(dir string, below []string) error {
	covered, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(covered)
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		return err
	}
	for _, point := range below {
		if err := unix.MoveMount(covered, strings.TrimPrefix(point, dir+"/"), unix.AT_FDCWD, point, 0); err != nil {
			return fmt.Errorf("move the mount %s: %w", point, err)
		}
	}
	return nil
}

// Unshare removes the bind mount that Share has made, with all mounts below it. It leaves alone
// another file system that is mounted at dir.
func Unshare(dir string) error {
	var self, parent unix.Stat_t
	if unix.Stat(dir, &self) != nil || unix.Stat(dir+"/..", &parent) != nil || self.Dev != parent.Dev {
		return nil
	}
	return Detach(dir)
}
