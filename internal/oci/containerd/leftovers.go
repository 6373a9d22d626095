package containerd

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/sandbox"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/wait"
)

const sweepInterval = time.Minute

// predecessor is what existed before a containerd process started. containerd creates a network
// namespace or a snapshot before it records the owner, and never removes one whose record it did
// not live to write. Only what is older than the running process cannot be about to get an owner.
type predecessor struct {
	ended      time.Time
	namespaces []string // paths of network namespaces
}

// lastProcess must be called while no containerd runs. It leaves out StandardNetNSDir, where a
// namespace without a record may be somebody else's.
func (r *Runtime) lastProcess() predecessor {
	namespaces, _ := filepath.Glob(filepath.Join(r.Dir, "state", "io.containerd.grpc.v1.cri", "netns", "*"))
	return predecessor{time.Now(), namespaces}
}

// sweep removes what a containerd that died has left behind, once its successor has loaded the
// rest. It goes on looking for orphaned processes until ctx ends, because one may still be starting.
func (r *Runtime) sweep(ctx context.Context, last predecessor) {
	for swept, more := false, true; more; more = wait.For(ctx, sweepInterval) {
		if r.Wait(ctx) != nil {
			continue
		}
		var err error
		if !swept {
			var remaining bool
			remaining, err = r.removeUnowned(ctx, last)
			err = errors.Join(err, r.removeDeletedBundles())
			swept = err == nil && !remaining
		}
		if err = errors.Join(err, r.killOrphanedShims(), r.deleteAbandonedContainers(ctx), r.deleteFailedTasks(ctx)); err != nil && ctx.Err() == nil {
			r.Logger.Warn("removing what containerd has left behind failed, will retry", "err", err)
		}
	}
}

// removeDeletedBundles completes the deletion of bundles, which begins by hiding them.
func (r *Runtime) removeDeletedBundles() error {
	hidden, err := filepath.Glob(filepath.Join(r.bundles(), "*", ".*"))
	for _, bundle := range hidden {
		err = errors.Join(err, mount.RemoveAll(bundle))
	}
	return err
}

// ociRuntimes returns the state directories of the programs that runc's shim drives, by their paths.
func (r *Runtime) ociRuntimes() map[string]string {
	states := map[string]string{filepath.Join(r.Programs, "runc"): r.shimState()}
	for _, h := range r.Handlers {
		if h.Shim == "" {
			states[h.Runtime] = r.handlerState(h)
		}
	}
	return states
}

// criID matches the IDs of sandboxes and containers, which also name their snapshots and leases.
var criID = regexp.MustCompile(`^[0-9a-f]{64}$`)

// removeUnowned removes the old network namespaces, snapshots and leases that belong to no sandbox
// or container. It reports whether old snapshots remain. Those need another look, because a sandbox
// whose creation was cut off may leave its snapshot behind when it is deleted.
func (r *Runtime) removeUnowned(ctx context.Context, last predecessor) (remaining bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, sweepInterval)
	defer cancel()
	c, err := client.New(r.Socket(), client.WithDefaultNamespace("k8s.io"))
	if err != nil {
		return false, err
	}
	defer c.Close()
	sandboxes, errSandboxes := c.SandboxStore().List(ctx)
	containers, errContainers := c.ContainerService().List(ctx)
	leases, errLeases := c.LeasesService().List(ctx)
	if err := errors.Join(errSandboxes, errContainers, errLeases); err != nil {
		return false, err
	}
	owned := map[string]bool{}
	for _, s := range sandboxes {
		owned[s.ID] = true
	}
	for _, container := range containers {
		owned[container.ID], owned[container.SnapshotKey] = true, true
	}
	unowned := func(id string, created time.Time) bool {
		return criID.MatchString(id) && !owned[id] && created.Before(last.ended)
	}

	var errs []error
	for _, path := range last.namespaces {
		if !slices.ContainsFunc(sandboxes, func(s sandbox.Sandbox) bool { return mentions(s, filepath.Base(path)) }) {
			errs = append(errs, mount.RemoveAll(path))
		}
	}
	for _, lease := range leases {
		if unowned(lease.ID, lease.CreatedAt) {
			errs = append(errs, c.LeasesService().Delete(ctx, lease))
		}
	}
	snapshotter := c.SnapshotService("overlayfs")
	err = snapshotter.Walk(ctx, func(ctx context.Context, s snapshots.Info) error {
		if s.Kind == snapshots.KindActive && unowned(s.Name, s.Created) {
			errs = append(errs, snapshotter.Remove(ctx, s.Name))
		} else if s.Kind == snapshots.KindActive && s.Created.Before(last.ended) {
			remaining = true
		}
		return nil
	})
	// The kubelet may be removing the same things.
	return remaining, errors.Join(slices.DeleteFunc(append(errs, err), func(err error) bool {
		return errdefs.IsNotFound(err) || errors.Is(err, os.ErrNotExist)
	})...)
}

// mentions reports whether the CRI's metadata of a sandbox, whose type is private, contains name.
func mentions(s sandbox.Sandbox, name string) bool {
	for _, extension := range s.Extensions {
		if bytes.Contains(extension.GetValue(), []byte(name)) {
			return true
		}
	}
	return false
}
