// Package loop attaches files to loop devices.
//
// A file is never attached twice, because two devices would have separate caches and corrupt the
// file system in it. Callers serialize the calls for one file.
package loop

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// maxAttempts bounds the races for a free device that Attach may lose to other processes.
const maxAttempts = 100

// Device is an open loop device. It stays attached at least until it is closed.
type Device struct{ *os.File }

// Attach returns the device of a file, and attaches one if there is none. With autoDetach, the
// kernel detaches a new device once it is neither open nor mounted.
func Attach(path string, autoDetach bool) (*Device, error) {
	if d, err := Find(path); err != nil {
		return nil, err
	} else if d != nil {
		return d.keep(autoDetach)
	}
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: load the kernel module with `modprobe loop`", err)
	}
	defer control.Close()

	// Direct I/O keeps the data out of a second page cache. The sector size is fixed, so that an
	// image stays readable when it moves to another disk.
	config := unix.LoopConfig{Fd: uint32(file.Fd()), Size: 512, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_DIRECT_IO}}
	if autoDetach {
		config.Info.Flags |= unix.LO_FLAGS_AUTOCLEAR
	}
	for range maxAttempts {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, fmt.Errorf("find a free loop device: %w", err)
		}
		device, err := open(fmt.Sprint("loop", number), os.O_RDWR)
		if errors.Is(err, unix.ENXIO) {
			continue
		} else if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(device.Fd()), &config); err == nil {
			return &Device{device}, nil
		}
		device.Close()
		if err != unix.EBUSY {
			return nil, fmt.Errorf("attach %s to %s (this needs Linux 5.8 or later): %w", path, device.Name(), err)
		}
	}
	return nil, errors.New("other processes took every free loop device first")
}

// open creates the device's node if that is missing. The /dev of a container has only the devices that
// existed when it started.
func open(name string, flag int) (*os.File, error) {
	path := "/dev/" + name
	f, err := os.OpenFile(path, flag, 0)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	var major, minor uint32
	numbers, _ := os.ReadFile("/sys/block/" + name + "/dev")
	if _, unknown := fmt.Sscanf(string(numbers), "%d:%d", &major, &minor); unknown != nil {
		return nil, err
	}
	if err := unix.Mknod(path, unix.S_IFBLK|0o600, int(unix.Mkdev(major, minor))); err != nil && err != unix.EEXIST {
		return nil, &fs.PathError{Op: "mknod", Path: path, Err: err}
	}
	return os.OpenFile(path, flag, 0)
}

// keep cancels a Detach that is waiting for another process to close the device. Otherwise the device
// would be detached under its new user, who would then see the next file that is attached to it.
func (d *Device) keep(autoDetach bool) (*Device, error) {
	info, err := unix.IoctlLoopGetStatus64(int(d.Fd()))
	if err == nil && !autoDetach && info.Flags&unix.LO_FLAGS_AUTOCLEAR != 0 {
		info.Flags &^= unix.LO_FLAGS_AUTOCLEAR
		err = unix.IoctlLoopSetStatus64(int(d.Fd()), info)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("keep %s attached: %w", d.Name(), err), d.Close())
	}
	return d, nil
}

// Find returns the device that a file is attached to, or nil.
func Find(path string) (*Device, error) {
	var file unix.Stat_t
	if err := unix.Stat(path, &file); err != nil {
		return nil, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	attached, err := filepath.Glob("/sys/block/loop*/loop")
	if err != nil {
		return nil, err
	}
	// The kernel's name for the file depends on the mount namespace, so only its end is compared.
	// That avoids opening other people's devices. The inode decides.
	suffix := "/" + filepath.Join(filepath.Base(filepath.Dir(path)), filepath.Base(path)) + "\n"
	for _, dir := range attached {
		if name, _ := os.ReadFile(filepath.Join(dir, "backing_file")); !strings.HasSuffix(string(name), suffix) {
			continue
		}
		device, err := open(filepath.Base(filepath.Dir(dir)), os.O_RDONLY)
		if errors.Is(err, unix.ENXIO) {
			continue // It is being detached.
		} else if err != nil {
			return nil, err
		}
		info, err := unix.IoctlLoopGetStatus64(int(device.Fd()))
		if err == nil && info.Device == file.Dev && info.Inode == file.Ino {
			return &Device{device}, nil
		}
		device.Close()
		if err != nil && err != unix.ENXIO {
			return nil, fmt.Errorf("inspect %s: %w", device.Name(), err)
		}
	}
	return nil, nil
}

// Detach detaches the device of a file, if it has one. A device that is in use is detached when its
// last user closes it.
func Detach(path string) error {
	d, err := Find(path)
	if d == nil {
		return err
	}
	defer d.Close()
	if err := unix.IoctlSetInt(int(d.Fd()), unix.LOOP_CLR_FD, 0); err != nil && err != unix.ENXIO {
		return fmt.Errorf("detach %s: %w", d.Name(), err)
	}
	return nil
}

// Resize makes the device as large as its file is now.
func (d *Device) Resize() error {
	if err := unix.IoctlSetInt(int(d.Fd()), unix.LOOP_SET_CAPACITY, 0); err != nil {
		return fmt.Errorf("resize %s: %w", d.Name(), err)
	}
	return nil
}
