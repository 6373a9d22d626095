package persistent

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	mountutils "k8s.io/mount-utils"
	"k8s.io/utils/exec"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/wellknown/kubeletdir"
)

// localBackend mounts PersistentVolumes of type local. A directory is bind-mounted. A block device
// is given to the pod as it is, or else formatted if it is blank, and staged.
type localBackend struct{ m *Manager }

func (b localBackend) inspect(_ context.Context, pod *corev1.Pod, v *volume) error {
	path := v.Spec.Local.Path
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("%w: create the path of local PersistentVolume %s on this node", err, v.Name)
	}
	switch device := info.Mode().Type() == fs.ModeDevice; {
	case !device && v.block():
		return fmt.Errorf("%s is not a block device, but PersistentVolume %s has volumeMode Block", path, v.Name)
	case !device && !info.IsDir():
		return fmt.Errorf("%s of PersistentVolume %s is neither a directory nor a block device", path, v.Name)
	case device && !v.block():
		v.Staging = filepath.Join(b.m.cfg.RootDir, kubeletdir.Staging, "local-volume", "mounts", v.Name)
	}
	v.ID, v.Target = "kubernetes.io/local-volume/"+v.Name, b.m.podPath(v, localDir)
	v.Chown, v.Expandable = fsGroup(pod) != nil && !v.ReadOnly && !v.block(), true
	return nil
}

func (localBackend) stage(_ context.Context, _ *corev1.Pod, v *volume) error {
	if mounted(v.Staging) {
		return nil
	}
	if err := os.MkdirAll(v.Staging, 0o750); err != nil {
		return err
	}
	mounter := mountutils.NewSafeFormatAndMount(mountutils.NewWithoutSystemd(""), exec.New())
	if err := mounter.FormatAndMount(v.Spec.Local.Path, v.Staging, cmp.Or(ptr.Deref(v.Spec.Local.FSType, ""), "ext4"), v.mountOptions()); err != nil {
		_ = removeEmpty(v.Staging)
		return fmt.Errorf("mount device %s: %w", v.Spec.Local.Path, err)
	}
	return nil
}

func (localBackend) unstage(_ context.Context, v *volume) error {
	if mounted(v.Staging) {
		if err := unix.Unmount(v.Staging, unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("unmount %s: %w", v.Staging, err)
		}
	}
	return removeEmpty(v.Staging)
}

func (b localBackend) publish(_ context.Context, pod *corev1.Pod, v *volume) error {
	if v.block() {
		return link(v.Spec.Local.Path, v.Target)
	}
	// A bind mount gets its options in a second step, which an earlier attempt may have missed.
	if err := mount.Detach(v.Target); err != nil {
		return err
	}
	if err := os.MkdirAll(v.Target, 0o750); err != nil {
		return err
	}
	flags, others := mount.ParseOptions(v.mountOptions())
	if len(others) > 0 && v.Staging == "" {
		b.m.cfg.Event(pod, corev1.EventTypeWarning, "MountOptionsIgnored",
			fmt.Sprintf("PersistentVolume %s is a directory, so the options %q have no effect: set them where its disk is mounted", v.Name, others))
	}
	return mount.Bind(cmp.Or(v.Staging, v.Spec.Local.Path), v.Target, flags)
}

func (localBackend) unpublish(_ context.Context, v *volume) error {
	if v.block() {
		return removeFile(v.Target)
	}
	if err := mount.Detach(v.Target); err != nil {
		return err
	}
	return removeEmpty(v.Target)
}

func (localBackend) expand(_ context.Context, v *volume, _ resource.Quantity) error {
	if v.Staging == "" {
		return nil // There is no file system of the volume's own.
	}
	_, err := mountutils.NewResizeFs(exec.New()).Resize(v.Spec.Local.Path, v.Staging)
	return err
}

func (localBackend) measure(_ context.Context, v *volume) (*usage, error) {
	if !v.block() {
		return statFS(v.Target)
	}
	device, err := os.Open(v.Target)
	if err != nil {
		return nil, err
	}
	defer device.Close()
	size, err := device.Seek(0, io.SeekEnd)
	return &usage{bytes: amount{total: size}}, err
}

func (v *volume) mountOptions() []string {
	options := slices.Clone(v.Spec.MountOptions)
	if v.ReadOnly {
		options = append(options, "ro")
	}
	return options
}
