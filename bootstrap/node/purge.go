package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/internal/diskspace"
	"github.com/xebec-io/xebec/internal/linux/cgroup"
	"github.com/xebec-io/xebec/internal/linux/linkdevice"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/logdir"
	"github.com/xebec-io/xebec/internal/oci/bundle"
	"github.com/xebec-io/xebec/internal/oci/cnicache"
	"github.com/xebec-io/xebec/internal/oci/containerd"
	"github.com/xebec-io/xebec/internal/wellknown/kubeletdir"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
)

const logLinkDir = "/var/log/containers"

// Purge removes everything that a stopped node has made: containers, mounts, control groups, links,
// routes, rules and files, including the data in emptyDir volumes. It restores the sysctls that the
// node changed. The certificates and the data directory itself stay, and so do persistent volumes
// without DeleteVolumes. Purge is idempotent.
func Purge(ctx context.Context, c Config) error {
	if !filepath.IsAbs(c.DataDir) {
		return fmt.Errorf("purge node: data directory %q must be absolute", c.DataDir)
	}
	f, err := readFootprint(c.DataDir)
	if err != nil {
		return fmt.Errorf("purge node: %w", err)
	}
	// The footprint goes last, so that Purge can be repeated after an error.
	for _, step := range []func() error{
		func() error { return purgeExternal(ctx, f.RuntimeEndpoint) },
		func() error { return c.purgeContainerd(ctx) },
		c.purgeCgroups,
		c.purgeNetwork,
		func() error { return f.purgeVolumes(c.DeleteVolumes) },
		f.undo,
		c.purgeDataDir,
	} {
		if err := step(); err != nil {
			return fmt.Errorf("purge node: %w", err)
		}
	}
	return nil
}

func (c Config) purgeContainerd(ctx context.Context) error {
	dir := filepath.Join(c.DataDir, "containerd")
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	programs, err := bundle.Find(c.Runtime, c.DataDir)
	if err != nil {
		return err
	}
	handlers := containerd.FindHandlers(containerd.HandlerDirs(), "/sys", slog.New(slog.DiscardHandler))
	runtime, err := containerd.New(containerd.Config{Programs: programs, Dir: dir, Logger: c.Logger, Handlers: handlers})
	if err != nil {
		return err
	}
	return runtime.Purge(ctx)
}

func (c Config) purgeCgroups() error {
	if c.CgroupParent == "" || c.Name == "" {
		return nil
	}
	if cgroup.SystemdRuns() && c.CgroupParent == defaultCgroupParent {
		if err := cgroup.Remove(podSlice); err != nil {
			return err
		}
	}
	if err := cgroup.Remove(path.Join(c.CgroupParent, c.Name)); err != nil {
		return err
	}
	return cgroup.RemoveEmpty(c.CgroupParent) // Other nodes on this host may share it.
}

func (c Config) purgeNetwork() error {
	_, err := cnicache.Remove(cnicache.Dir, c.DataDir)
	return errors.Join(err, proxy.Remove(), linkdevice.Remove(), linkdevice.RemoveGuard(), network.Remove(c.serviceRanges().All()...))
}

// undo reverts what the footprint records. A directory stays if others have put files in it.
func (f *footprint) undo() error {
	var errs []error
	links, _ := filepath.Glob(logLinkDir + "/*.log")
	for _, link := range links {
		log, _ := os.Readlink(link)
		if slices.ContainsFunc(f.LogDirs, func(dir string) bool { return strings.HasPrefix(log, dir+"/") }) {
			errs = append(errs, os.Remove(link))
		}
	}
	// The directory of a pod's logs is named NAMESPACE_POD_UID.
	for pattern, dirs := range map[string][]string{"*": f.PodDirs, "*_*_*-*-*-*-*": f.LogDirs} {
		for _, dir := range dirs {
			entries, _ := filepath.Glob(filepath.Join(dir, pattern))
			for _, entry := range entries {
				errs = append(errs, mount.RemoveAll(entry))
			}
		}
	}
	for _, dir := range f.LogDirs {
		errs = append(errs, mount.RemoveAll(filepath.Join(dir, logdir.Own)))
	}
	for _, path := range f.State {
		errs = append(errs, mount.RemoveAll(path))
	}
	for _, dir := range f.Shared {
		errs = append(errs, mount.Unshare(dir))
	}
	for _, path := range slices.Backward(f.Created) {
		err := os.Remove(path)
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTEMPTY) && !errors.Is(err, syscall.EBUSY) {
			errs = append(errs, err)
		}
	}
	// A value that someone has changed since stays. All are read first, because some affect others.
	restore := maps.Clone(f.Sysctls)
	for path, set := range f.SysctlsSet {
		if now, err := os.ReadFile(path); err == nil && string(now) != set {
			delete(restore, path)
		}
	}
	for path, value := range restore {
		if err := os.WriteFile(path, []byte(value), 0); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (c Config) purgeDataDir() error {
	root := filepath.Join(c.DataDir, "kubelet")
	if err := removeExcept(root, filepath.Join(root, kubeletdir.BuiltInVolumes)); err != nil {
		return err
	}
	for _, name := range []string{"addresses", network.KeyFile, "runtime", "masters", epoch.File, diskspace.ReserveDir, announcedFile, "footprint.json"} {
		if err := mount.RemoveAll(filepath.Join(c.DataDir, name)); err != nil {
			return err
		}
	}
	return nil
}

// removeExcept removes dir, but not the path keep below it and the directories that lead there.
func removeExcept(dir, keep string) error {
	if dir == keep {
		return nil
	}
	if _, err := os.Lstat(keep); errors.Is(err, fs.ErrNotExist) || !strings.HasPrefix(keep, dir+"/") {
		return mount.RemoveAll(dir)
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, removeExcept(filepath.Join(dir, e.Name()), keep))
	}
	return err
}
