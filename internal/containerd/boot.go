package containerd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"

	"github.com/xebec-io/xebec/internal/kmod"
	"github.com/xebec-io/xebec/internal/mount"
)

// loadOverlay loads the file system that holds the containers' layers.
func loadOverlay() error {
	if list, err := os.ReadFile("/proc/filesystems"); err != nil || bytes.Contains(list, []byte("\toverlay\n")) {
		return err
	}
	return kmod.Load("overlay")
}

// dropStaleState removes the state that containerd and runc wrote before the last boot. It names
// process IDs that belong to other programs by now, and a power cut may have left it half written.
func (r *Runtime) dropStaleState() error {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return err
	}
	marker := filepath.Join(r.Dir, "boot-id")
	if last, _ := os.ReadFile(marker); bytes.Equal(last, boot) {
		return nil
	}
	// Running shims prove that the state is current although it has no marker.
	shims, err := r.processes()
	if err == nil && len(shims) == 0 {
		err = errors.Join(mount.RemoveAll(filepath.Join(r.Dir, "state")), mount.RemoveAll(r.shimState()))
	}
	if err := errors.Join(err, os.MkdirAll(r.Dir, 0o711)); err != nil {
		return err
	}
	return os.WriteFile(marker, boot, 0o600)
}
