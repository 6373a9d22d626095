package up

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/xebec-io/xebec/addons/volumes"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/loss"
	"github.com/xebec-io/xebec/bootstrap/node"
	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/oci/cnicache"
)

// stopLimit is the timeout for a machine's graceful shutdown.
const stopLimit = 20 * time.Second

// Down removes the cluster in dir with all its data: processes, containers, mounts, links, routes,
// firewall rules, control groups and files. It deletes only what Up creates, never crosses a mount
// or follows a symbolic link below dir, and reports what it left to progress. If dir is a copy of
// another cluster's directory, that cluster is not touched. After a failure Down can be run again.
// It returns ErrNoCluster if there was no cluster.
func Down(ctx context.Context, dir string, progress io.Writer) error {
	return DownConfig{Dir: dir}.Down(ctx, progress)
}

// DownConfig says what Down may delete.
type DownConfig struct {
	Dir string
	// Backups allows the deletion of backups in the masters' directories. Without it they are moved aside.
	Backups bool
}

// Down is the function [Down] with these settings.
func (d DownConfig) Down(ctx context.Context, progress io.Writer) error {
	dir := d.Dir
	r, err := readRecord(dir)
	if errors.Is(err, ErrNoCluster) && host.Exists(dir) {
		return fmt.Errorf("%s belongs to a host made by `xebec init` or `xebec join`, and `xebec down` only removes clusters of `xebec up`", dir)
	}
	if err != nil {
		return err
	}
	c := r.Config
	if c.Dir, err = filepath.Abs(dir); err != nil {
		return err
	}
	original, err := readRecord(r.Dir)
	isCopy := err == nil && original.Name == c.Name && !sameDir(r.Dir, c.Dir) && len(c.running()) == 0

	fmt.Fprintln(progress, "stop the machines")
	// Stop the nodes first, while they can still report to the masters. Then stop the rest in
	// parallel.
	if err := errors.Join(stop(c.nodes()), stop(append(c.masters(), c.helpers()...))); err != nil {
		return err // removing files under running processes would only hide them
	}
	fmt.Fprintln(progress, "remove network, control groups and files")
	switch err := c.bridge().CheckOwner(nil); {
	case isCopy:
		fmt.Fprintf(progress, "left the cluster in %s alone: %s is only a copy of it\n", r.Dir, c.Dir)
	case errors.Is(err, machine.ErrBridgeTaken):
		fmt.Fprintf(progress, "left the network, control groups and kubeconfig entry alone: %v\n", err)
	case err != nil:
		return err
	default:
		if err := errors.Join(c.hostGateway().Remove(ctx), c.removeCgroups(), c.removeCNICache(), removeKubeconfig(c)); err != nil {
			return err
		}
	}
	if err := c.settleAccount(d.Backups, progress); err != nil {
		return err
	}
	left, err := c.removeFiles(r.KeepDir)
	if len(left) > 0 {
		fmt.Fprintf(progress, "left in %s, because `xebec up` did not create them: %s\n", c.Dir, abridge.Names(left))
	}
	return err
}

// settleAccount lists what goes with the files, frees the volumes' loop devices, and keeps the backups.
func (c Config) settleAccount(deleteBackups bool, progress io.Writer) error {
	disk := loss.Disk{CertDir: filepath.Join(c.Dir, "pki")}
	for _, m := range c.masters() {
		disk.Dirs = append(disk.Dirs, m.dir)
	}
	for _, n := range c.nodes() {
		root := node.SandboxRoot(n.dataDir())
		lines, err := volumes.List(root)
		if err := errors.Join(err, volumes.Detach(root)); err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
		for _, line := range lines {
			disk.Volumes = append(disk.Volumes, line+" on "+n.name)
		}
	}
	var kept loss.Account
	deleted := loss.OnDisk(disk)
	if !deleteBackups {
		kept, deleted = deleted.Split(loss.Backup)
	}
	deleted.Print(progress, "deleting the store, and:")
	return kept.KeepBackups(c.Dir, true, progress)
}

// removeCgroups leaves those of other nodes: /xebec is also the default parent of `xebec node`.
func (c Config) removeCgroups() error {
	var errs []error
	for _, h := range c.nodes() {
		errs = append(errs, cgroup.Remove(c.cgroup()+"/"+h.name))
	}
	return errors.Join(append(errs, cgroup.RemoveEmpty(c.cgroup()))...)
}

// removeCNICache deletes what the nodes have written outside the cluster's directory.
func (c Config) removeCNICache() error {
	for _, n := range c.nodes() {
		removed, err := cnicache.Remove(cnicache.Dir, n.dataDir())
		if err != nil {
			return err
		}
		// The directories stay if another runtime has files in them.
		if removed > 0 && syscall.Rmdir(cnicache.Dir) == nil {
			_ = syscall.Rmdir(filepath.Dir(cnicache.Dir))
		}
	}
	return nil
}

// helpers are the cluster's processes that run on the host itself.
func (c Config) helpers() []sandbox {
	return []sandbox{{name: "balancer", dir: c.balancerDir()}, {name: "gateway", dir: c.gatewayDir()}}
}

// processes returns the masters, nodes and helpers. Each has a directory with a PID file and a log.
func (c Config) processes() []sandbox { return slices.Concat(c.masters(), c.nodes(), c.helpers()) }

// running returns the processes that were started from this directory and have not ended.
func (c Config) running() []machine.Machine {
	var list []machine.Machine
	for _, h := range c.processes() {
		if m, alive, err := machine.Find(h.dir); err == nil && alive {
			list = append(list, m)
		}
	}
	return list
}

func stop(hosts []sandbox) error {
	errs := make([]error, len(hosts))
	var wg sync.WaitGroup
	for i, h := range hosts {
		wg.Go(func() {
			m, alive, err := machine.Find(h.dir)
			if err == nil && alive {
				err = m.Stop(stopLimit)
			}
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", h.name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Stopped reports whether none of the cluster's machines runs.
func Stopped(c Config) bool { return len(c.running()) == 0 }
