package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/bootstrap/node"
	"github.com/xebec-io/xebec/internal/linux/firewall"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/network"
)

// ResetConfig says what Reset may delete.
type ResetConfig struct {
	Dir string
	// Volumes allows the deletion of persistent volumes. Without it, a host that has any is not reset.
	Volumes bool
	// Confirm is called after the losses are listed. An error stops Reset before it changes anything.
	Confirm func() error
}

// Reset undoes Init or Join on this host, and deletes only what they and the services created. It
// first writes what will be lost to progress. It can be interrupted and run again. The other hosts
// are not told: that is Remove.
func Reset(ctx context.Context, c ResetConfig, progress io.Writer) error {
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return err
	}
	r, err := readHost(dir)
	if err != nil {
		return err
	}
	unlock, err := host.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	fmt.Fprintf(progress, "This resets %s. It deletes:\n", describeHost(r))
	if r.Node {
		fmt.Fprintln(progress, "  all containers and images of this host, with their logs and emptyDir volumes")
	}
	h := host.NewLocal(dir, r)
	if err := c.checkVolumes(h, progress); err != nil {
		return err
	}
	if r.Master {
		fmt.Fprintln(progress, "  its copy of the cluster's data and keys; on the last master, that is the whole cluster")
		fmt.Fprintf(progress, "  %s: without a copy of it, the Secrets in backups cannot be read\n", filepath.Join(dir, string(host.Master), "pki", certs.EncryptionFile))
	}
	if err := checkBackups(dir, progress); err != nil {
		return err
	}
	fmt.Fprintf(progress, "If the cluster is to go on without this host, first run `xebec remove %s` on a master.\n", r.Name)
	if err := c.Confirm(); err != nil {
		return err
	}
	return phase.Run(ctx, progress, []phase.Phase{
		{Name: "stop the services", Run: func(ctx context.Context) error {
			return errors.Join(h.Services.Remove(ctx, agent.WatchdogService), h.Services.Remove(ctx, host.Node.Service()), h.Services.Remove(ctx, host.Master.Service()))
		}},
		{Name: "remove containers and network", Run: func(ctx context.Context) error {
			if err := c.checkVolumes(h, io.Discard); err != nil { // One may have been created since.
				return err
			}
			return purgeHost(ctx, h, c.Volumes)
		}},
		{Name: "remove files", Run: func(context.Context) error { return removeHostFiles(h) }},
	})
}

func (c ResetConfig) checkVolumes(h *host.Local, progress io.Writer) error {
	lines, err := node.Volumes(h.DataDir(host.Node))
	for _, line := range lines {
		fmt.Fprintln(progress, " ", line)
	}
	if len(lines) > 0 && !c.Volumes {
		return errors.New("this host has the only copy of persistent volumes or snapshots: save what you need, then add --volumes to delete them")
	}
	return err
}

// checkBackups lists what Reset keeps, and returns an error if it would delete a backup archive.
func checkBackups(dir string, progress io.Writer) error {
	own, other, err := hostFiles(dir)
	for _, name := range own {
		path := filepath.Join(dir, name)
		if archive := findArchive(path); archive != "" {
			return fmt.Errorf("the backups in %s would be deleted: run `xebec stop`, and move them out of %s first", filepath.Dir(archive), path)
		}
	}
	for _, name := range other {
		fmt.Fprintf(progress, "It keeps %s.\n", filepath.Join(dir, name))
	}
	return err
}

func purgeHost(ctx context.Context, h *host.Local, deleteVolumes bool) error {
	r := h.Record
	if err := firewall.Remove(ctx, firewall.Master, firewall.Node); err != nil {
		return err
	}
	if !r.Node {
		return network.Remove() // the routes to the nodes' pods
	}
	return node.Purge(ctx, node.Config{
		Name: r.Name, DataDir: h.DataDir(host.Node), PodRange: r.PodRanges[0], ServiceRange: r.ServiceRanges[0],
		SecondaryPodRange: r.PodRanges[1], SecondaryServiceRange: r.ServiceRanges[1],
		CgroupParent: "/xebec", DeleteVolumes: deleteVolumes,
	})
}

// removeHostFiles deletes the record last, so that Reset can be repeated.
func removeHostFiles(h *host.Local) error {
	own, _, err := hostFiles(h.Dir)
	if err != nil {
		return err
	}
	for _, name := range own {
		remove := mount.RemoveAll
		if name == string(host.Node) {
			remove = removeDataDir
		}
		if err := remove(filepath.Join(h.Dir, name)); err != nil {
			return err
		}
	}
	if err := host.RemoveIfEmpty(h.DataDir(host.Master)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := agent.RemoveKept(h.Record.Program); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(h.Dir, host.RecordFile)); err != nil || h.Record.KeepDir {
		return err
	}
	return host.RemoveIfEmpty(h.Dir)
}

// removeDataDir deletes the content first, because the user may have moved the directory to a disk
// of its own by a mount or a symbolic link.
func removeDataDir(dir string) error {
	names, err := host.NamesIn(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == "lost+found" {
			continue
		}
		if err := mount.RemoveAll(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return host.RemoveIfEmpty(dir)
}
