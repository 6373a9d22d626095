package pool

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/addons/volumes/internal/loop"
)

// ErrInUse means that a volume is mounted or attached.
var ErrInUse = errors.New("the volume is in use")

func (e *Entry) checkUnused() error {
	if e.Kind == Image {
		device, err := loop.Find(e.Data())
		if device == nil {
			return ignoreMissing(err)
		}
		defer device.Close()
		return fmt.Errorf("%w: it is attached to %s", ErrInUse, device.Name())
	}
	// The root of a bind mount is the path of its source within that file system.
	suffix := "/" + filepath.Join(e.Name, filepath.Base(e.Data())) + "/"
	point, err := findMount(func(m *mountinfo.Info) bool { return strings.Contains(m.Root+"/", suffix) })
	if point != "" {
		return fmt.Errorf("%w: it is mounted at %s", ErrInUse, point)
	}
	return err
}

// OwnMountPrefix starts the names of the mount points in [Pool.SharesDir].
const OwnMountPrefix = "driver-"

// CheckUnpublished returns an error that wraps [ErrInUse] if anybody but the driver uses the volume.
func (e *Entry) CheckUnpublished(block bool) error {
	if e.Kind != Image || block {
		return e.checkUnused()
	}
	device, err := loop.Find(e.Data())
	if device == nil {
		return err
	}
	defer device.Close()
	point, err := mountPointOf(device, func(m *mountinfo.Info) bool {
		return !strings.HasPrefix(filepath.Base(m.Mountpoint), OwnMountPrefix)
	})
	if point != "" {
		return fmt.Errorf("%w: it is mounted at %s", ErrInUse, point)
	}
	return err
}

func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// findMount returns the first mount point that matches, or "".
func findMount(match func(*mountinfo.Info) bool) (string, error) {
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		found := match(m)
		return !found, found
	})
	if len(mounts) == 0 {
		return "", err
	}
	return mounts[0].Mountpoint, nil
}

// mountPointOf returns a matching mount point of the file system on a device, or "".
func mountPointOf(device *loop.Device, match func(*mountinfo.Info) bool) (string, error) {
	var s unix.Stat_t
	if err := unix.Fstat(int(device.Fd()), &s); err != nil {
		return "", err
	}
	return findMount(func(m *mountinfo.Info) bool {
		return unix.Mkdev(uint32(m.Major), uint32(m.Minor)) == s.Rdev && match(m)
	})
}

// The requests of fsfreeze(8), from linux/fs.h.
const (
	freezeRequest = 0xC0045877
	thawRequest   = 0xC0045878
)

// WhileQuiet runs f with all acknowledged writes in the entry's data. A mounted image is frozen
// meanwhile, so its writers wait. If the process dies, the image stays frozen until [Pool.Thaw].
func (e *Entry) WhileQuiet(f func() error) error {
	return e.withDevice(func(device *loop.Device, root *os.File) error {
		if root == nil {
			if device != nil {
				if err := device.Sync(); err != nil {
					return err
				}
			}
			return f()
		}
		err := unix.IoctlSetInt(int(root.Fd()), freezeRequest, 0)
		if err == unix.EBUSY {
			return f() // A backup hook has frozen it, and will thaw it.
		} else if err != nil {
			return fmt.Errorf("freeze %s: %w", root.Name(), err)
		}
		return errors.Join(f(), thaw(root))
	})
}

// Thaw resumes the writes to all mounted images.
func (p *Pool) Thaw() error {
	entries, err := List(p.dir, Volumes)
	errs := []error{err}
	for _, e := range entries {
		errs = append(errs, e.withDevice(func(_ *loop.Device, root *os.File) error {
			if root == nil {
				return nil
			}
			return thaw(root)
		}))
	}
	return errors.Join(errs...)
}

func thaw(root *os.File) error {
	if err := unix.IoctlSetInt(int(root.Fd()), thawRequest, 0); err != nil && err != unix.EINVAL {
		return fmt.Errorf("thaw %s: %w", root.Name(), err)
	}
	return nil
}

// withDevice calls f with the entry's loop device and the root of the file system on it. Each is nil
// if there is none.
func (e *Entry) withDevice(f func(device *loop.Device, root *os.File) error) error {
	if e.Kind != Image {
		return f(nil, nil)
	}
	device, err := loop.Find(e.Data())
	if err != nil {
		return err
	} else if device == nil {
		return f(nil, nil)
	}
	defer device.Close()
	point, err := mountPointOf(device, func(m *mountinfo.Info) bool { return m.Root == "/" })
	if err != nil {
		return err
	} else if point == "" {
		return f(device, nil)
	}
	root, err := os.Open(point)
	if err != nil {
		return err
	}
	defer root.Close()
	// If the mount has just gone, root is on the host's disk, which must never be frozen.
	var d, r unix.Stat_t
	if err := errors.Join(unix.Fstat(int(device.Fd()), &d), unix.Fstat(int(root.Fd()), &r)); err != nil {
		return err
	}
	if r.Dev != d.Rdev {
		return fmt.Errorf("%s is no longer mounted at %s", device.Name(), point)
	}
	return f(device, root)
}
