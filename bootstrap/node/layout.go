package node

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/oci/cnicache"
	"github.com/xebec-io/xebec/internal/oci/containerd"
	"github.com/xebec-io/xebec/internal/wellknown/kubeletdir"
)

// The standard paths, where third-party software looks for a Kubernetes node.
const (
	standardRoot    = "/var/lib/kubelet"
	standardLogs    = "/var/log/pods"
	standardCNIConf = "/etc/cni/net.d"
	standardCNIBin  = "/opt/cni/bin"
)

// layout is where a node keeps its files.
type layout struct {
	root, logs, cniConf string
	logLinks, cniBin    string            // optional
	netns               string            // of the built-in containerd; empty: in its own directory
	socket              string            // of an external runtime; empty: the built-in containerd
	aliases             map[string]string // symbolic links from standard paths to those in use
}

func (c Config) layout() layout {
	l := layout{
		root: filepath.Join(c.DataDir, "kubelet"), logs: filepath.Join(c.DataDir, "kubelet", "logs"),
		cniConf: filepath.Join(c.DataDir, "containerd", "cni"), socket: strings.TrimPrefix(c.RuntimeEndpoint, "unix://"),
	}
	// Running containers have their volumes and logs by path, so a node that has used the data
	// directory stays there.
	_, err := os.Stat(filepath.Join(l.root, kubeletdir.Pods))
	if c.Sandboxed || c.StandardPaths && err != nil {
		l.root, l.logs = standardRoot, standardLogs
	}
	l.root, l.logs = cmp.Or(c.RootDir, l.root), cmp.Or(c.PodLogsDir, l.logs)
	if c.StandardPaths || c.Sandboxed {
		l.logLinks = logLinkDir
		l.aliases = map[string]string{standardRoot: l.root, standardLogs: l.logs}
	}
	if c.StandardPaths || l.socket != "" {
		l.cniConf, l.cniBin = standardCNIConf, standardCNIBin
	}
	if c.StandardPaths && l.socket == "" {
		l.netns = containerd.StandardNetNSDir
	}
	return l
}

// install records the layout in the footprint and then creates it. Files that exist are left alone.
func (l layout) install(dataDir, programs string) error {
	f, err := readFootprint(dataDir)
	if err != nil {
		return err
	}
	pods := filepath.Join(l.root, kubeletdir.Pods)
	dirs := []string{pods, filepath.Join(l.root, kubeletdir.Plugins), filepath.Join(l.root, kubeletdir.PluginRegistry), l.logs, l.logLinks, l.cniConf, l.cniBin}
	var plugins []string
	if l.cniBin != "" {
		plugins = []string{"bridge", "host-local", "loopback"}
	}
	if err := os.MkdirAll(dataDir, 0o711); err != nil {
		return err
	}
	f.PodDirs, f.LogDirs, f.RuntimeEndpoint = appendNew(f.PodDirs, pods), appendNew(f.LogDirs, l.logs), cmp.Or(l.socket, f.RuntimeEndpoint)
	f.willCreate(dirs...)
	f.willCreate(filepath.Join(l.cniConf, "10-xebec.conflist"), cnicache.Dir, "/run/containerd/s", l.netns)
	for _, name := range kubeletdir.State() {
		if _, err := os.Lstat(filepath.Join(l.root, name)); errors.Is(err, fs.ErrNotExist) {
			f.State = appendNew(f.State, filepath.Join(l.root, name))
		}
	}
	for _, name := range plugins {
		f.willCreate(filepath.Join(l.cniBin, name))
	}
	for alias := range l.aliases {
		f.willCreate(alias)
	}
	if err := f.save(); err != nil {
		return err
	}

	for _, dir := range dirs {
		if dir != "" {
			err = errors.Join(err, os.MkdirAll(dir, 0o755))
		}
	}
	for alias, target := range l.aliases {
		if e := os.Symlink(target, alias); !errors.Is(e, fs.ErrExist) {
			err = errors.Join(err, e)
		}
	}
	for _, name := range plugins {
		err = errors.Join(err, copyMissing(filepath.Join(programs, name), filepath.Join(l.cniBin, name)))
	}
	if err != nil {
		return fmt.Errorf("create the node's directories: %w", err)
	}
	return nil
}

// shareRoot puts the kubelet's root on a shared mount. CSI drivers mount volumes below it from
// within their containers. On hosts with systemd, all mounts are shared already.
func (l layout) shareRoot(dataDir string) error {
	return mount.Share(l.root, func() error {
		f, err := readFootprint(dataDir)
		if err != nil {
			return err
		}
		f.Shared = appendNew(f.Shared, l.root)
		return f.save()
	})
}

// copyMissing also completes a copy that is cut off. Any other file is a third party's, and stays.
func copyMissing(from, to string) error {
	program, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if info, err := os.Lstat(to); err == nil {
		if !info.Mode().IsRegular() || info.Size() >= int64(len(program)) {
			return nil
		}
		if old, err := os.ReadFile(to); err != nil || !bytes.HasPrefix(program, old) {
			return err
		}
	}
	return disk.ReplaceFile(to, program, 0o755)
}
