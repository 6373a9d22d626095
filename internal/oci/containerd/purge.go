package containerd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/wait"
)

// Purge kills all containers and shims of this runtime, removes its network namespaces, unmounts
// everything under its directory and removes the directory. Run must have returned. Purge is safe to
// retry after a failure, and to call after the runtime's processes were killed.
func (r *Runtime) Purge(ctx context.Context) error {
	if err := r.dropStaleState(); err != nil {
		return fmt.Errorf("containerd: purge %s: %w", r.Dir, err)
	}
	sockets := r.shimSockets()
	r.deleteOtherTasks(ctx)
	if err := r.deleteAbandonedContainers(ctx); err != nil {
		r.Logger.Warn("deleting a container that never started failed", "err", err)
	}
	if err := r.deleteContainers(ctx); err != nil {
		return fmt.Errorf("containerd: purge %s: %w", r.Dir, err)
	}
	if err := r.killProcesses(ctx); err != nil {
		return fmt.Errorf("containerd: purge %s: %w", r.Dir, err)
	}
	for _, socket := range sockets {
		// A shim normally removes its own socket, but a killed one leaves it behind.
		if err := os.Remove(socket); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("containerd: purge %s: %w", r.Dir, err)
		}
	}
	if err := r.removeStandardNamespaces(); err != nil {
		return fmt.Errorf("containerd: purge %s: %w", r.Dir, err)
	}
	if r.Cgroup != "" {
		if err := cgroup.Remove(r.Cgroup); err != nil {
			return fmt.Errorf("containerd: purge %s: %w", r.Dir, err)
		}
	}
	if err := mount.RemoveAll(r.Dir); err != nil {
		return fmt.Errorf("containerd: purge: %w", err)
	}
	return nil
}

// deleteOtherTasks ends the containers of runtimes other than runc, as containerd does after a shim
// has died: with the shim's command "delete". A runtime that is broken or has been uninstalled must
// not block Purge, so a failure is only logged. What still runs then keeps its cgroup from being
// removed.
func (r *Runtime) deleteOtherTasks(ctx context.Context) {
	// A container's bundle names its sandbox, whose bundle names the shim. Sandboxes go last.
	for _, marker := range []string{"sandbox", "shim-binary-path"} {
		files, _ := filepath.Glob(filepath.Join(r.bundles(), "*", "*", marker))
		for _, file := range files {
			if err := r.deleteTask(ctx, filepath.Dir(file)); err != nil {
				r.Logger.Warn("deleting a container failed", "bundle", filepath.Dir(file), "err", err)
			}
		}
	}
}

func (r *Runtime) deleteTask(ctx context.Context, bundle string) error {
	namespace, id := filepath.Base(filepath.Dir(bundle)), filepath.Base(bundle)
	if _, err := os.Stat(filepath.Join(r.shimState(), namespace, id)); err == nil {
		return nil // It is runc's.
	}
	sandbox, _ := os.ReadFile(filepath.Join(bundle, "sandbox"))
	shim, err := os.ReadFile(filepath.Join(r.bundles(), namespace, cmp.Or(string(sandbox), id), "shim-binary-path"))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, string(shim), "-namespace", namespace, "-address", r.Socket(), "-id", id, "-bundle", bundle, "delete")
	cmd.Dir, cmd.Env = bundle, r.environment()
	return cmd.Run()
}

// deleteContainers kills all processes of each container, by its cgroup, and removes the cgroup.
func (r *Runtime) deleteContainers(ctx context.Context) error {
	containers, err := filepath.Glob(filepath.Join(r.shimState(), "*", "*"))
	if err != nil {
		return err
	}
	for _, dir := range containers {
		if err := r.deleteContainer(ctx, filepath.Join(r.Programs, "runc"), dir); err != nil {
			return err
		}
	}
	return nil
}

// deleteContainer deletes the container whose state an OCI runtime keeps in dir.
func (r *Runtime) deleteContainer(ctx context.Context, program, dir string) error {
	cmd := exec.CommandContext(ctx, program, "--root", filepath.Dir(dir), "delete", "--force", filepath.Base(dir))
	cmd.Env = r.environment()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("delete container %s: %w: %s", filepath.Base(dir), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// killProcesses kills the shims, and any containerd that outlived its supervisor, and waits for
// them to exit.
func (r *Runtime) killProcesses(ctx context.Context) error {
	for {
		pids, err := r.processes()
		if err != nil || len(pids) == 0 {
			return err
		}
		for pid := range pids {
			if err := unix.Kill(pid, unix.SIGKILL); err != nil && err != unix.ESRCH {
				return fmt.Errorf("kill process %d: %w", pid, err)
			}
		}
		if !wait.For(ctx, 10*time.Millisecond) {
			return fmt.Errorf("processes %v do not end: %w", slices.Sorted(maps.Keys(pids)), ctx.Err())
		}
	}
}

// processes returns the command lines of this runtime's processes by PID. They are identified by
// the socket or configuration path in them.
func (r *Runtime) processes() (map[int][]string, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	found := map[int][]string{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		// A process may exit during the scan, and a zombie has an empty command line.
		line, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if err != nil {
			continue
		}
		args := strings.Split(string(line), "\x00")
		switch program := filepath.Base(args[0]); {
		case strings.HasPrefix(program, "containerd-shim-"):
			if slices.Contains(args, r.Socket()) {
				found[pid] = args
			}
		case program == programDaemon:
			if slices.Contains(args, r.configFile()) {
				found[pid] = args
			}
		}
	}
	return found, nil
}

// shimSockets lists the sockets of this runtime's shims, which are outside its data directory.
func (r *Runtime) shimSockets() []string {
	var sockets []string
	files, _ := filepath.Glob(filepath.Join(r.bundles(), "*", "*", "bootstrap.json"))
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		var shim struct {
			Address string `json:"address"`
		}
		if json.Unmarshal(text, &shim) != nil {
			continue
		}
		if path, ok := strings.CutPrefix(shim.Address, "unix://"); ok {
			sockets = append(sockets, path)
		}
	}
	return sockets
}
