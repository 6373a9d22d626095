package containerd

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// shimSocketDir is shared by all containerd instances on a host.
const shimSocketDir = "/run/containerd/s"

// killOrphanedShims kills the shims that no bundle refers to. If containerd dies before it has
// recorded a new shim's address, its successor deletes the bundle and leaves the shim running.
//
// A shim's own bundle is created before it starts. The containers of a pod use the shim of its
// sandbox, and may outlive that bundle.
func (r *Runtime) killOrphanedShims() error {
	processes, err := r.processes()
	errs := []error{err}
	for pid, args := range processes {
		namespace, id := flagValue(args, "-namespace"), flagValue(args, "-id")
		if filepath.Base(args[0]) != programShim || namespace == "" || id == "" {
			continue // It is containerd itself, or a shim that may keep its bundles elsewhere.
		}
		if _, err := os.Stat(filepath.Join(r.bundles(), namespace, id)); !errors.Is(err, os.ErrNotExist) {
			continue
		}
		socket := r.shimSocket(namespace, id)
		if slices.Contains(r.shimSockets(), socket) {
			continue
		}
		r.Logger.Info("killing an orphaned containerd shim", "pid", pid, "id", id)
		if err := unix.Kill(pid, unix.SIGKILL); err != nil && err != unix.ESRCH {
			errs = append(errs, fmt.Errorf("kill process %d: %w", pid, err))
		} else if err := os.Remove(socket); !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// bundles returns the directory with a bundle for each task, at NAMESPACE/ID.
func (r *Runtime) bundles() string {
	return filepath.Join(r.Dir, "state", "io.containerd.runtime.v2.task")
}

// shimSocket returns where the shim with this ID listens.
func (r *Runtime) shimSocket(namespace, id string) string {
	return fmt.Sprintf("%s/%x", shimSocketDir, sha256.Sum256([]byte(filepath.Join(r.Socket(), namespace, id))))
}

func flagValue(args []string, name string) string {
	if i := slices.Index(args, name); i >= 0 && i+1 < len(args) {
		return args[i+1]
	}
	return ""
}
