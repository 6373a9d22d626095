package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/xebec-io/xebec/addons/volumes/internal/loop"
	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/linux/nfs"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// NodeGetInfo implements [csi.NodeServer].
func (d *Driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: d.node, AccessibleTopology: d.topology()}, nil
}

// NodeGetCapabilities implements [csi.NodeServer].
func (d *Driver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	response := &csi.NodeGetCapabilitiesResponse{}
	for _, t := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
		csi.NodeServiceCapability_RPC_GET_VOLUME_STATS,
		csi.NodeServiceCapability_RPC_EXPAND_VOLUME,
		csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		response.Capabilities = append(response.Capabilities, &csi.NodeServiceCapability{
			Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: t}},
		})
	}
	return response, nil
}

// openFor is open for a request that uses a volume.
func (d *Driver) openFor(ctx context.Context, handle string, c *csi.VolumeCapability) (*target, error) {
	if c == nil {
		return nil, failf(codes.InvalidArgument, "the request has no volume capability")
	}
	t, err := d.open(ctx, pool.Volumes, handle)
	if err != nil {
		return nil, err
	}
	if err := checkCapability(t.kind(), c); err != nil {
		t.release()
		return nil, err
	}
	return t, nil
}

// NodeStageVolume mounts a volume once for the node, or attaches a block volume to a loop device.
func (d *Driver) NodeStageVolume(ctx context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	if r.StagingTargetPath == "" {
		return nil, failf(codes.InvalidArgument, "the request has no staging path")
	}
	t, err := d.openFor(ctx, r.VolumeId, r.VolumeCapability)
	if err != nil {
		return nil, err
	}
	defer t.release()
	return &csi.NodeStageVolumeResponse{}, d.stage(ctx, t, r.StagingTargetPath, r.VolumeCapability.GetMount())
}

func (d *Driver) stage(ctx context.Context, t *target, at string, m *csi.VolumeCapability_MountVolume) error {
	if m == nil {
		device, err := loop.Attach(t.entry.Data(), false)
		if err != nil {
			return err
		}
		return errors.Join(device.Resize(), device.Close())
	}
	if mounted, err := mountinfo.Mounted(at); mounted || err != nil {
		return err
	}
	flags, data := mount.ParseOptions(m.MountFlags)
	switch t.kind() {
	case kindNFS:
		return nfs.Mount(ctx, t.Server, path.Join(t.Share, t.Name), at, m.MountFlags)
	case pool.Directory:
		return mount.Bind(t.entry.Data(), at, flags)
	}

	device, err := loop.Attach(t.entry.Data(), true)
	if err != nil {
		return err
	}
	defer device.Close()
	// Some file systems grow only before they are mounted, and some only after. A failure must not
	// keep a pod from its data. NodeExpandVolume reports it to the claim.
	grow := func() {
		if err := t.entry.Grow(ctx, false); err != nil && !errors.Is(err, pool.ErrNeedsRestart) {
			d.growFailures.Store(t.String(), err)
			d.log.Warn("growing the file system failed", "volume", t.Name, "err", err)
		}
	}
	grow()
	// An image is formatted only when it is created. One that was a block volume holds what its
	// user has written.
	filesystem := cmp.Or(t.entry.Filesystem, m.FsType, defaultFilesystem)
	options := strings.Join(slices.Concat(pool.Filesystems[filesystem].MountOptions, data), ",")
	if err := unix.Mount(device.Name(), at, filesystem, flags, options); err != nil {
		return fmt.Errorf("mount %s as %s with options %q: %w: check the mount options; `dmesg` on the node has the reason, and fsck repairs a damaged image",
			t.entry.Data(), filesystem, options, err)
	}
	grow()
	return nil
}

// NodeUnstageVolume implements [csi.NodeServer]. It also succeeds for a volume that is gone.
func (d *Driver) NodeUnstageVolume(ctx context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	if r.VolumeId == "" || r.StagingTargetPath == "" {
		return nil, failf(codes.InvalidArgument, "the request needs a volume ID and a staging path")
	}
	t, err := d.open(ctx, pool.Volumes, r.VolumeId)
	if Code(err) == codes.Aborted {
		return nil, err
	} else if err != nil {
		return &csi.NodeUnstageVolumeResponse{}, unmount(r.VolumeId, r.StagingTargetPath)
	}
	d.growFailures.Delete(t.String())
	defer t.release()
	if err = unmount(r.VolumeId, r.StagingTargetPath); err == nil && t.kind() == pool.Image {
		err = loop.Detach(t.entry.Data())
	}
	return &csi.NodeUnstageVolumeResponse{}, err
}

// NodePublishVolume bind-mounts a staged volume, or its device, for one pod.
func (d *Driver) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	if r.TargetPath == "" || r.StagingTargetPath == "" {
		return nil, failf(codes.InvalidArgument, "the request needs a target path and a staging path")
	}
	t, err := d.openFor(ctx, r.VolumeId, r.VolumeCapability)
	if err != nil {
		return nil, err
	}
	defer t.release()
	var flags uintptr
	switch r.VolumeCapability.GetAccessMode().GetMode() {
	case csi.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY, csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY:
		flags = unix.MS_RDONLY
	case csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER:
		if other, ok := d.writers.Load(r.VolumeId); ok && other != r.TargetPath {
			if mounted, _ := mountinfo.Mounted(other.(string)); mounted {
				return nil, failf(codes.FailedPrecondition, "volume %s is for one pod, and is mounted at %s", t.Name, other)
			}
		}
		d.writers.Store(r.VolumeId, r.TargetPath)
	}
	if r.Readonly {
		flags = unix.MS_RDONLY
	}
	source, err := prepareTarget(t, r)
	if err != nil {
		return nil, err
	}
	if mounted, err := mountinfo.Mounted(r.TargetPath); err != nil {
		return nil, err
	} else if mounted && sameFile(source, r.TargetPath) {
		// An earlier process may have died between the mount and its restriction.
		return &csi.NodePublishVolumeResponse{}, mount.Restrict(r.TargetPath, flags)
	}
	if err := unmount(r.VolumeId, r.TargetPath); err != nil { // The volume was staged again since.
		return nil, err
	}
	return &csi.NodePublishVolumeResponse{}, mount.Bind(source, r.TargetPath, flags)
}

// prepareTarget creates the mount point and returns what is to be mounted there.
func prepareTarget(t *target, r *csi.NodePublishVolumeRequest) (source string, err error) {
	notStaged := failf(codes.FailedPrecondition, "volume %s is not staged", t.Name)
	if r.VolumeCapability.GetBlock() != nil {
		device, err := loop.Find(t.entry.Data())
		if device == nil {
			return "", cmp.Or(err, notStaged)
		}
		defer device.Close()
		return device.Name(), ignoreExists(unix.Mknod(r.TargetPath, unix.S_IFREG|0o600, 0))
	}
	// Without this check the pod would write to an empty directory on the node's disk.
	if mounted, err := mountinfo.Mounted(r.StagingTargetPath); !mounted {
		return "", cmp.Or(err, notStaged)
	}
	return r.StagingTargetPath, ignoreExists(os.Mkdir(r.TargetPath, 0o750))
}

func ignoreExists(err error) error {
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// NodeUnpublishVolume implements [csi.NodeServer]. It takes no lock, so that a pod can end while its
// volume is being copied.
func (d *Driver) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if r.VolumeId == "" || r.TargetPath == "" {
		return nil, failf(codes.InvalidArgument, "the request needs a volume ID and a target path")
	}
	if err := unmount(r.VolumeId, r.TargetPath); err != nil {
		return nil, err
	}
	d.writers.CompareAndDelete(r.VolumeId, r.TargetPath)
	if err := os.Remove(r.TargetPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

// unmount removes all mounts of a volume at a path. It does not look at the path first, because that
// would hang if an NFS server is down. A call that hangs for that reason keeps the mount busy, so an
// NFS volume is unmounted lazily.
func unmount(handle, point string) error {
	flags := unix.UMOUNT_NOFOLLOW
	if id, _ := volumeid.Parse(handle); id.OnNFS() {
		flags |= unix.MNT_DETACH
	}
	for {
		switch err := unix.Unmount(point, flags); err {
		case nil:
		case unix.EINVAL, unix.ENOENT:
			return nil
		default:
			return &fs.PathError{Op: "unmount", Path: point, Err: err}
		}
	}
}

// NodeExpandVolume implements [csi.NodeServer].
func (d *Driver) NodeExpandVolume(ctx context.Context, r *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	if r.VolumePath == "" {
		return nil, failf(codes.InvalidArgument, "the request has no volume path")
	}
	t, err := d.open(ctx, pool.Volumes, r.VolumeId)
	if err != nil {
		return nil, err
	}
	defer t.release()
	if t.OnNFS() {
		return &csi.NodeExpandVolumeResponse{CapacityBytes: r.CapacityRange.GetRequiredBytes()}, nil
	}
	size, err := sizeFor(r.CapacityRange, t.entry.Kind, t.entry.Bytes)
	if err == nil {
		err = t.entry.Pool().Expand(t.entry, size)
	}
	if err == nil {
		err = t.entry.Grow(ctx, r.VolumeCapability.GetBlock() != nil)
	}
	if failure, ok := d.growFailures.Load(t.String()); ok && errors.Is(err, pool.ErrNeedsRestart) {
		err = failure.(error) // Another restart would fail in the same way.
	}
	return &csi.NodeExpandVolumeResponse{CapacityBytes: size}, err
}
