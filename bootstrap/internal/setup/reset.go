package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/loss"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/bootstrap/node"
	"github.com/xebec-io/xebec/internal/linux/firewall"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/wellknown/kubeletdir"
	"github.com/xebec-io/xebec/network"
)

// ResetConfig says what Reset may delete.
type ResetConfig struct {
	Dir string
	// Volumes allows the deletion of persistent volumes, and KeepVolumes leaves them on the disk.
	// Without either, a host that has any is not reset.
	Volumes, KeepVolumes bool
	// Backups allows the deletion of backups among Xebec's own files. Without it they are moved aside.
	Backups bool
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
	h := host.NewLocal(dir, r)
	if err := c.announce(h, progress); err != nil {
		return err
	}
	fmt.Fprintf(progress, "If the cluster is to go on without this host, first run `xebec remove %s` on a master.\n", r.Name)
	if err := c.Confirm(); err != nil {
		return err
	}
	var kept strings.Builder
	defer func() { fmt.Fprint(progress, &kept) }()
	return phase.Run(ctx, progress, []phase.Phase{
		{Name: "stop the services", Run: func(ctx context.Context) error {
			return errors.Join(h.Services.Remove(ctx, agent.WatchdogService), h.Services.Remove(ctx, host.Node.Service()), h.Services.Remove(ctx, host.Master.Service()))
		}},
		{Name: "remove containers and network", Run: func(ctx context.Context) error {
			if err := c.spare(h, &kept); err != nil {
				return err
			}
			return purgeHost(ctx, h, c.Volumes)
		}},
		{Name: "remove files", Run: func(ctx context.Context) error {
			if r.SELinuxModule {
				removeSELinuxModule(ctx, &kept)
			}
			return removeHostFiles(h)
		}},
	})
}

func (c ResetConfig) announce(h *host.Local, w io.Writer) error {
	account, err := accountOf(h)
	if err != nil {
		return err
	}
	var spared []loss.Kind
	if c.KeepVolumes {
		spared = append(spared, loss.Volume)
	}
	if !c.Backups {
		spared = append(spared, loss.Backup)
	}
	kept, deleted := account.Split(spared...)
	if h.Record.Node {
		deleted = append(deleted, loss.Item{Text: "all containers and images of this host, with their logs and emptyDir volumes"})
	}
	deleted.Print(w, fmt.Sprintf("This resets %s. It deletes:", describeHost(h.Record)))
	kept.Print(w, "It keeps:")
	_, other, err := hostFiles(h.Dir)
	for _, name := range other {
		fmt.Fprintf(w, "It keeps %s.\n", filepath.Join(h.Dir, name))
	}
	return cmp.Or(err, c.checkVolumes(h, account))
}

func (c ResetConfig) checkVolumes(h *host.Local, account loss.Account) error {
	pool, _ := filepath.Glob(filepath.Join(h.DataDir(host.Node), "*", kubeletdir.BuiltInVolumes)) // with --root-dir
	switch {
	case !account.Has(loss.Volume):
	case c.Volumes == c.KeepVolumes:
		return errors.New("this host has the only copy of persistent volumes or snapshots: add --keep-volumes to leave them on its disk, or --volumes to delete them")
	case c.KeepVolumes && len(pool) > 0:
		return fmt.Errorf("the volumes are in %s, which is deleted: run `xebec stop`, and move them away first", h.DataDir(host.Node))
	}
	return nil
}

// spare takes the account again, because the services ran until now.
func (c ResetConfig) spare(h *host.Local, w io.Writer) error {
	account, err := accountOf(h)
	if err = cmp.Or(err, c.checkVolumes(h, account)); err != nil || c.Backups {
		return err
	}
	return account.KeepBackups(h.Dir, false, w)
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
