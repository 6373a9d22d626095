package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/linux/selinux"
	"github.com/xebec-io/xebec/kubelet/internal/persistent"
	"github.com/xebec-io/xebec/kubelet/plan"
	"github.com/xebec-io/xebec/kubelet/podenv"
)

// mounts returns the container's mounts and the host path of its termination message file.
func (w *worker) mounts(ctx context.Context, pod *corev1.Pod, sandbox *plan.Sandbox, s *plan.Start, env *podenv.Vars, images containerImages) ([]*cri.Mount, string, error) {
	k := w.kubelet
	spec := s.Spec
	relabel := selinux.Enabled()
	var list, projections []*cri.Mount
	has := func(path string) bool {
		return slices.ContainsFunc(list, func(m *cri.Mount) bool { return m.ContainerPath == path })
	}
	subPaths := filepath.Join(k.podDir(pod.UID), "subpaths", spec.Name)
	// Remove the subPath mounts of the previous container instance, which has exited.
	if err := mount.RemoveAll(subPaths); err != nil {
		return nil, "", err
	}
	for i := range spec.VolumeMounts {
		m := &spec.VolumeMounts[i]
		v, err := podVolume(pod, m.Name)
		if err != nil {
			return nil, "", err
		}
		sub, err := subPathOf(m, env)
		if err != nil {
			return nil, "", fmt.Errorf("subPath of volume %q: %w", m.Name, err)
		}
		added := &cri.Mount{ContainerPath: filepath.Join("/", m.MountPath), Readonly: m.ReadOnly, Propagation: propagation(m)}
		if added.RecursiveReadOnly, err = k.runtime.recursiveReadOnly(ctx, sandbox.Handler, m); err != nil {
			return nil, "", err
		}
		list = append(list, added)
		if v.Image != nil {
			added.Image, added.ImageSubPath, added.Readonly = images.volumes[v.Name], sub, true
			continue
		}
		added.HostPath, added.SelinuxRelabel = w.volumes.Path(v), relabel && v.HostPath == nil
		if persistent.Handles(v) {
			p, err := k.persistent.Mount(pod.UID, v)
			if err != nil {
				return nil, "", err
			}
			added.HostPath, added.Readonly, added.SelinuxRelabel = p.Path, m.ReadOnly || p.ReadOnly, relabel && p.Relabel
		}
		if sub != "" {
			source, target := added.HostPath, filepath.Join(subPaths, strconv.Itoa(i))
			// Any volume may be on a server that hangs, even a hostPath.
			if err := k.persistent.Access(ctx, pod.UID, v.Name, func() error { return subPath(source, sub, target) }); err != nil {
				return nil, "", fmt.Errorf("subPath of volume %q: %w", m.Name, err)
			}
			added.HostPath = target
		}
		// The kubelet writes to these volumes as root, so containers must not be able to modify
		// them (CVE-2017-1002102).
		if isProjected(v) {
			added.Readonly = true
			projections = append(projections, added)
		}
	}

	if !has("/etc/hosts") {
		path, err := k.writeHosts(pod, sandbox.IPs)
		if err != nil {
			return nil, "", err
		}
		list = append(list, &cri.Mount{ContainerPath: "/etc/hosts", HostPath: path, SelinuxRelabel: relabel})
	}

	message := filepath.Join(k.podDir(pod.UID), "messages", spec.Name+"."+strconv.Itoa(s.Attempt))
	if err := os.MkdirAll(filepath.Dir(message), 0o750); err != nil {
		return nil, "", err
	}
	if err := errors.Join(os.WriteFile(message, nil, 0o666), os.Chmod(message, 0o666)); err != nil {
		return nil, "", err
	}
	if path := filepath.Join("/", cmp.Or(spec.TerminationMessagePath, corev1.TerminationMessagePathDefault)); !has(path) {
		list = append(list, &cri.Mount{ContainerPath: path, HostPath: message, SelinuxRelabel: relabel})
	}
	for _, m := range list {
		if parent, path := enclosing(list, m); slices.Contains(projections, parent) {
			if err := makeMountPoint(parent.HostPath, path, m.HostPath); err != nil {
				return nil, "", fmt.Errorf("create mount point %s: %w", m.ContainerPath, err)
			}
		}
	}
	return list, message, nil
}

func propagation(m *corev1.VolumeMount) cri.MountPropagation {
	switch ptr.Deref(m.MountPropagation, corev1.MountPropagationNone) {
	case corev1.MountPropagationHostToContainer:
		return cri.MountPropagation_PROPAGATION_HOST_TO_CONTAINER
	case corev1.MountPropagationBidirectional:
		return cri.MountPropagation_PROPAGATION_BIDIRECTIONAL
	}
	return cri.MountPropagation_PROPAGATION_PRIVATE
}

// subPathOf returns a mount's subPath, or "". An unset or empty variable is an error, because the
// container would otherwise get a larger part of the volume than intended.
func subPathOf(m *corev1.VolumeMount, env *podenv.Vars) (path string, err error) {
	path = cmp.Or(m.SubPath, podenv.Expand(m.SubPathExpr, func(name string) (string, bool) {
		value, _ := env.Get(name)
		if value == "" {
			err = fmt.Errorf("missing value for %s", name)
		}
		return value, true
	}))
	if err == nil && (filepath.IsAbs(path) || slices.Contains(strings.Split(path, "/"), "..")) {
		err = fmt.Errorf("path %q must be relative and must not contain '..'", path)
	}
	return path, err
}

// enclosing returns the innermost mount that contains m's mount point, and the path within it.
func enclosing(list []*cri.Mount, m *cri.Mount) (parent *cri.Mount, path string) {
	for _, other := range list {
		rel, err := filepath.Rel("/"+other.ContainerPath, "/"+m.ContainerPath)
		if err == nil && rel != "." && filepath.IsLocal(rel) && (parent == nil || len(rel) < len(path)) {
			parent, path = other, rel
		}
	}
	return parent, path
}

// makeMountPoint creates the mount point for source inside a volume. The runtime cannot create it,
// because it has already mounted the volume read-only by then.
func makeMountPoint(volume, path, source string) error {
	root, err := os.OpenRoot(volume)
	if err != nil {
		return err
	}
	defer root.Close()
	if _, err := root.Stat(path); err == nil {
		return nil
	}
	if info, err := os.Stat(source); err != nil || info.IsDir() {
		return mkdirLikeRoot(root, path) // The runtime creates a missing source as a directory.
	}
	if err := mkdirLikeRoot(root, filepath.Dir(path)); err != nil {
		return err
	}
	return root.WriteFile(path, nil, 0o644)
}

// subPath bind-mounts a path inside a volume at target. A missing path is created as a directory.
func subPath(volume, path, target string) error {
	if !filepath.IsLocal(path) {
		return fmt.Errorf("path %q is outside of the volume", path)
	}
	err := mount.Beneath(volume, path, target)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	root, err := os.OpenRoot(volume)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := mkdirLikeRoot(root, path); err != nil {
		return err
	}
	return mount.Beneath(volume, path, target)
}

// mkdirLikeRoot creates the missing directories of path with the mode of the volume's root,
// regardless of the umask, so that any user who can write to the volume can write to them.
func mkdirLikeRoot(root *os.Root, path string) error {
	info, err := root.Stat(".")
	if err != nil {
		return err
	}
	dir := ""
	for name := range strings.SplitSeq(filepath.Clean(path), "/") {
		dir = filepath.Join(dir, name)
		if err := root.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return err
		}
		f, err := root.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Chmod(info.Mode()), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// maxEnvFileBytes bounds what is read from a file that a container controls.
const maxEnvFileBytes = 1 << 20

// readVolumeFile reads a regular file that a container wrote. It follows no link out of the volume
// and does not block on a FIFO.
func readVolumeFile(volume, path string) ([]byte, error) {
	root, err := os.OpenRoot(volume)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	// Check before opening, because opening a device can have side effects.
	if info, err := root.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := root.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() || info.Size() > maxEnvFileBytes {
		return nil, cmp.Or(err, fmt.Errorf("%s must be a regular file of at most 1 MiB", path))
	}
	return io.ReadAll(io.LimitReader(f, maxEnvFileBytes))
}
