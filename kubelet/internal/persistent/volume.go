package persistent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/linux/mount"
)

// volume is one pod's use of a volume. It is stored as JSON, and has all that unmounting needs.
type volume struct {
	Pod       types.UID
	Namespace string
	Names     []string // in the pod's spec, which may name a claim more than once
	Claim     string   // empty if the pod's spec has the source itself

	// Name and Spec are those of the PersistentVolume, or are derived from the pod's volume.
	Name     string
	Spec     corev1.PersistentVolumeSpec
	ReadOnly bool
	Group    *int64 // a supplemental group that the PersistentVolume asks for

	// The backend's inspect sets these.
	ID         string // the same for all pods that share the volume's state on the node
	Target     string // where the pod gets the directory or device
	Staging    string // empty if the volume is not staged
	Attachable bool   // a VolumeAttachment is needed
	Chown      bool   // the kubelet applies the fsGroup
	Expandable bool

	Recovered bool // it comes from recoverCSI, and is good only for unmounting

	progress
}

// progress is the part of a volume that changes. Staged and Published are set before the call, and
// mean "possibly".
type progress struct {
	Staged, Published bool
	Ready             bool              // the setup was completed, maybe before a reboot
	MountPoint        bool              // Target was a mount point then; a driver need not make one
	PublishContext    map[string]string // from the VolumeAttachment
	Size              resource.Quantity // of the file system, as far as this node knows

	fresh       bool              // this process has completed the setup
	published   time.Time         // when this process last published the volume
	refusedSize resource.Quantity // the driver expands to this size only at the next mount
	expandError bool              // an expansion has failed with a final error
}

// backend has the operations on one type of volume. Each is idempotent, and may hang.
type backend interface {
	// inspect checks the volume and completes its description. It changes nothing on the node.
	inspect(ctx context.Context, pod *corev1.Pod, v *volume) error
	// stage and unstage are called only for a volume with a staging path.
	stage(ctx context.Context, pod *corev1.Pod, v *volume) error
	unstage(ctx context.Context, v *volume) error
	publish(ctx context.Context, pod *corev1.Pod, v *volume) error
	unpublish(ctx context.Context, v *volume) error
	// expand is called only for an expandable volume.
	expand(ctx context.Context, v *volume, size resource.Quantity) error
	// measure returns nil if the volume has no statistics.
	measure(ctx context.Context, v *volume) (*usage, error)
}

func (m *Manager) backend(v *volume) backend {
	switch {
	case v.Spec.CSI != nil:
		return csiBackend{m}
	case v.Spec.Local != nil:
		return localBackend{m}
	case v.Spec.NFS != nil:
		return nfsBackend{m: m}
	}
	return hostPathBackend{}
}

// The directories for each type below pods/UID/volumes and pods/UID/volumeDevices.
const (
	csiDir   = "kubernetes.io~csi"
	localDir = "kubernetes.io~local-volume"
	nfsDir   = "kubernetes.io~nfs"
)

// podPath returns the volume's place in its pod's directory.
func (m *Manager) podPath(v *volume, typeDir string) string {
	kind := "volumes"
	if v.block() {
		kind = "volumeDevices"
	}
	return filepath.Join(m.cfg.PodsDir, string(v.Pod), kind, typeDir, v.Name)
}

func (v *volume) block() bool {
	return ptr.Deref(v.Spec.VolumeMode, "") == corev1.PersistentVolumeBlock
}

// intact reports whether the volume was set up, and has not been unmounted since.
func (v *volume) intact() bool { return v.Ready && (!v.MountPoint || mounted(v.Target)) }

// mounted reports whether path is a mount point. It does not access path, which could hang.
func mounted(path string) bool {
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return false
	}
	points, _ := mount.Points(parent) // A wrong false leads to an idempotent call, or to EBUSY.
	return slices.Contains(points, filepath.Join(parent, filepath.Base(path)))
}

// removeEmpty removes directories in order. It fails for one that is mounted or has files.
func removeEmpty(dirs ...string) error {
	for _, dir := range dirs {
		switch err := unix.Rmdir(dir); {
		case err == unix.EBUSY:
			return fmt.Errorf("%s is still mounted", dir)
		case err == unix.ENOTEMPTY:
			return fmt.Errorf("%s is unmounted but has files, which may be the volume's data: move them away", dir)
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return fmt.Errorf("remove %s: %w", dir, err)
		}
	}
	return nil
}

// Mount tells how a container gets a volume.
type Mount struct {
	Path     string // of the directory or the block device
	ReadOnly bool
	Relabel  bool // the runtime may set SELinux labels
}

// Mount returns a volume of a pod that has been set up.
func (m *Manager) Mount(uid types.UID, of *corev1.Volume) (Mount, error) {
	v, ok := m.lookUp(uid, of.Name)
	if !ok || !v.Ready {
		return Mount{}, fmt.Errorf("volume %q is not mounted", of.Name)
	}
	readOnly := v.ReadOnly || of.PersistentVolumeClaim != nil && of.PersistentVolumeClaim.ReadOnly
	return Mount{Path: v.Target, ReadOnly: readOnly, Relabel: !v.ReadOnly && (v.Spec.CSI != nil || v.Spec.Local != nil)}, nil
}

// Groups returns the supplemental groups that a pod's volumes ask for.
func (m *Manager) Groups(uid types.UID) (groups []int64) {
	for _, v := range m.find(func(v *volume) bool { return v.Pod == uid && v.Group != nil }) {
		groups = append(groups, *v.Group)
	}
	return groups
}
