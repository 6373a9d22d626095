package containerd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/kmod"
	"github.com/xebec-io/xebec/internal/linux/mount"
)

// loadOverlay loads the overlayfs kernel module, which container image layers need.
func loadOverlay() error {
	if list, err := os.ReadFile("/proc/filesystems"); err != nil || bytes.Contains(list, []byte("\toverlay\n")) {
		return err
	}
	return kmod.Load("overlay")
}

// dropStaleState removes the state that containerd and runc wrote before the last boot. Its PIDs
// may now belong to other processes, and a power failure may have left it incomplete.
func (r *Runtime) dropStaleState() error {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return err
	}
	marker := filepath.Join(r.Dir, "boot-id")
	if last, _ := os.ReadFile(marker); bytes.Equal(last, boot) {
		return nil
	}
	// If shims are running, the state is from this boot even though the marker is missing.
	shims, err := r.processes()
	if err == nil && len(shims) == 0 {
		err = errors.Join(mount.RemoveAll(filepath.Join(r.Dir, "state")), mount.RemoveAll(r.shimState()))
	}
	if err := errors.Join(err, os.MkdirAll(r.Dir, 0o711)); err != nil {
		return err
	}
	return os.WriteFile(marker, boot, 0o600)
}

// keepInMemory mounts a tmpfs on a directory for state that lasts one boot. containerd syncs several
// files there for each container. A directory that is in use, as after an upgrade from v0.1.0, stays
// on disk until the next boot.
func keepInMemory(dir string) error {
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return err
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 {
		return err
	}
	if points, err := mount.Points(dir); err != nil || len(points) > 0 {
		return err
	}
	return os.NewSyscallError("mount tmpfs at "+dir, unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=711,size=20%"))
}
