package persistent

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/internal/wellknown/kubeletdir"
)

// volumeData is the name of a file beside each mount point. Some drivers read it, and so does
// recoverCSI.
const volumeData = "vol_data.json"

// csiBackend calls the node service of a CSI driver.
type csiBackend struct{ m *Manager }

func (b csiBackend) inspect(ctx context.Context, pod *corev1.Pod, v *volume) error {
	source := v.Spec.CSI
	driver, err := b.m.cfg.Drivers.Spec(ctx, source.Driver)
	if err != nil {
		return err
	}
	// A driver without a CSIDriver object lists no modes, and has only persistent volumes.
	if modes, mode := driver.VolumeLifecycleModes, lifecycle(v); !slices.Contains(modes, mode) && (len(modes) > 0 || v.Claim == "") {
		return fmt.Errorf("volume mode %q not supported by driver %s: its CSIDriver object must list it in volumeLifecycleModes", mode, source.Driver)
	}
	client, err := b.m.cfg.Drivers.Connect(ctx, source.Driver)
	if err != nil {
		return err
	}
	v.Attachable = v.Claim != "" && ptr.Deref(driver.AttachRequired, true)
	v.Expandable = v.Claim != "" && client.Can(spec.NodeServiceCapability_RPC_EXPAND_VOLUME)
	v.Chown = fsGroup(pod) != nil && !v.ReadOnly && !v.block() && !client.Can(spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP) && wantsChown(driver, v)

	if staging := b.locate(v); v.Claim != "" && client.Can(spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME) {
		v.Staging = staging
	}
	return nil
}

// locate sets the volume's ID and target, and returns where a driver would stage it.
func (b csiBackend) locate(v *volume) (staging string) {
	source, plugin := v.Spec.CSI, filepath.Join(b.m.cfg.RootDir, kubeletdir.Staging, "csi")
	v.ID = "kubernetes.io/csi/" + source.Driver + "^" + source.VolumeHandle
	if v.block() {
		v.Target = filepath.Join(plugin, "volumeDevices", "publish", v.Name, string(v.Pod))
		return filepath.Join(plugin, "volumeDevices", "staging", v.Name)
	}
	v.Target = filepath.Join(b.m.podPath(v, csiDir), "mount")
	return filepath.Join(plugin, source.Driver, fmt.Sprintf("%x", sha256.Sum256([]byte(source.VolumeHandle))), "globalmount")
}

func lifecycle(v *volume) storagev1.VolumeLifecycleMode {
	if v.Claim == "" {
		return storagev1.VolumeLifecycleEphemeral
	}
	return storagev1.VolumeLifecyclePersistent
}

// wantsChown applies the driver's fsGroupPolicy.
func wantsChown(driver *storagev1.CSIDriverSpec, v *volume) bool {
	switch ptr.Deref(driver.FSGroupPolicy, "") {
	case storagev1.FileFSGroupPolicy:
		return true
	case storagev1.NoneFSGroupPolicy:
		return false
	}
	modes := v.Spec.AccessModes
	return v.Spec.CSI.FSType != "" && (v.Claim == "" || slices.Contains(modes, corev1.ReadWriteOnce) || slices.Contains(modes, corev1.ReadWriteOncePod))
}

func (b csiBackend) stage(ctx context.Context, pod *corev1.Pod, v *volume) error {
	source := v.Spec.CSI
	client, err := b.m.cfg.Drivers.Connect(ctx, source.Driver)
	if err != nil {
		return err
	}
	secrets, err := b.secrets(ctx, source.NodeStageSecretRef)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(v.Staging, 0o750); err != nil {
		return err
	}
	if err := b.writeVolumeData(v, v.Staging); err != nil {
		return err
	}
	_, err = client.NodeStageVolume(ctx, &spec.NodeStageVolumeRequest{
		VolumeId: source.VolumeHandle, StagingTargetPath: v.Staging, VolumeCapability: capability(client, v, fsGroup(pod)),
		PublishContext: v.PublishContext, VolumeContext: source.VolumeAttributes, Secrets: secrets,
	})
	if err != nil && !possiblyDone(err) && !slices.ContainsFunc(b.m.sharing(v), func(other volume) bool { return other.Staged }) {
		_ = removeStaging(v) // No unstage may follow. If it is mounted or has files, it stays.
	}
	return failed("NodeStageVolume", v, err)
}

func (b csiBackend) publish(ctx context.Context, pod *corev1.Pod, v *volume) error {
	source := v.Spec.CSI
	client, err := b.m.cfg.Drivers.Connect(ctx, source.Driver)
	if err != nil {
		return err
	}
	r := &spec.NodePublishVolumeRequest{
		VolumeId: source.VolumeHandle, StagingTargetPath: v.Staging, TargetPath: v.Target, Readonly: v.ReadOnly,
		VolumeCapability: capability(client, v, fsGroup(pod)), PublishContext: v.PublishContext,
	}
	if err := b.addContext(ctx, pod, v, r); err != nil {
		return err
	}
	// The driver creates the target itself.
	if err := os.MkdirAll(filepath.Dir(v.Target), 0o750); err != nil {
		return err
	}
	if err := b.writeVolumeData(v, v.Target); err != nil {
		return err
	}
	if _, err := client.NodePublishVolume(ctx, r); err != nil || !v.block() {
		return failed("NodePublishVolume", v, err)
	}
	return link(v.Target, b.m.podPath(v, csiDir))
}

func (b csiBackend) unpublish(ctx context.Context, v *volume) error {
	if v.Published || mounted(v.Target) {
		client, err := b.m.cfg.Drivers.Connect(ctx, v.Spec.CSI.Driver)
		if err != nil {
			return err
		}
		_, err = client.NodeUnpublishVolume(ctx, &spec.NodeUnpublishVolumeRequest{VolumeId: v.Spec.CSI.VolumeHandle, TargetPath: v.Target})
		if err != nil && !gone(err, v.Target) {
			return failed("NodeUnpublishVolume", v, err)
		}
	}
	if !v.block() {
		return removeCSIDir(v.Target)
	}
	if err := errors.Join(removeFile(b.m.podPath(v, csiDir)), removeFile(v.Target)); err != nil {
		return err
	}
	_ = removeEmpty(filepath.Dir(v.Target)) // Other pods may have their devices in it.
	return nil
}

func (b csiBackend) unstage(ctx context.Context, v *volume) error {
	client, err := b.m.cfg.Drivers.Connect(ctx, v.Spec.CSI.Driver)
	if err != nil {
		return err
	}
	_, err = client.NodeUnstageVolume(ctx, &spec.NodeUnstageVolumeRequest{VolumeId: v.Spec.CSI.VolumeHandle, StagingTargetPath: v.Staging})
	if err != nil && !gone(err, v.Staging) {
		return failed("NodeUnstageVolume", v, err)
	}
	if mounted(v.Staging) {
		return fmt.Errorf("driver %s has left %s mounted", v.Spec.CSI.Driver, v.Staging)
	}
	_ = removeStaging(v) // Files that the driver has left there stay, and are in nobody's way.
	return nil
}

// gone reports whether a call to undo a mount failed only because the volume no longer exists.
func gone(err error, path string) bool { return status.Code(err) == codes.NotFound && !mounted(path) }

func (b csiBackend) expand(ctx context.Context, v *volume, size resource.Quantity) error {
	client, err := b.m.cfg.Drivers.Connect(ctx, v.Spec.CSI.Driver)
	if err != nil {
		return err
	}
	secrets, err := b.secrets(ctx, v.Spec.CSI.NodeExpandSecretRef)
	if err != nil {
		return err
	}
	_, err = client.NodeExpandVolume(ctx, &spec.NodeExpandVolumeRequest{
		VolumeId: v.Spec.CSI.VolumeHandle, VolumePath: v.Target, StagingTargetPath: v.Staging, Secrets: secrets,
		CapacityRange: &spec.CapacityRange{RequiredBytes: size.Value()}, VolumeCapability: capability(client, v, nil),
	})
	return failed("NodeExpandVolume", v, err)
}

func (b csiBackend) measure(ctx context.Context, v *volume) (*usage, error) {
	client, err := b.m.cfg.Drivers.Connect(ctx, v.Spec.CSI.Driver)
	if err != nil || !client.Can(spec.NodeServiceCapability_RPC_GET_VOLUME_STATS) {
		return nil, err
	}
	r, err := client.NodeGetVolumeStats(ctx, &spec.NodeGetVolumeStatsRequest{
		VolumeId: v.Spec.CSI.VolumeHandle, VolumePath: v.Target, StagingTargetPath: v.Staging,
	})
	if len(r.GetUsage()) == 0 {
		return nil, err
	}
	u := &usage{}
	for _, entry := range r.Usage {
		switch a := (amount{entry.GetTotal(), entry.GetAvailable(), entry.GetUsed()}); entry.GetUnit() {
		case spec.VolumeUsage_BYTES:
			u.bytes = a
		case spec.VolumeUsage_INODES:
			u.inodes = a
		}
	}
	return u, nil
}

func failed(call string, v *volume, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s of driver %s: %w", call, v.Spec.CSI.Driver, err)
}

func (b csiBackend) writeVolumeData(v *volume, mountPoint string) error {
	if v.block() {
		return nil
	}
	text, err := json.Marshal(map[string]string{
		"specVolID": v.Name, "volumeHandle": v.Spec.CSI.VolumeHandle, "driverName": v.Spec.CSI.Driver,
		"nodeName": b.m.cfg.Node().Name, "volumeLifecycleMode": string(lifecycle(v)), "attachmentID": b.m.attachmentName(v),
	})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(filepath.Dir(mountPoint), volumeData), text, 0o640)
}

func removeStaging(v *volume) error {
	if v.block() {
		return removeEmpty(v.Staging)
	}
	return removeCSIDir(v.Staging)
}

// removeCSIDir removes a mount point and the directory around it.
func removeCSIDir(mountPoint string) error {
	dir := filepath.Dir(mountPoint)
	err := removeEmpty(mountPoint)
	if errors.Is(err, unix.ENOTDIR) { // Some drivers publish a symbolic link.
		err = removeFile(mountPoint)
	}
	if err == nil {
		err = removeFile(filepath.Join(dir, volumeData))
	}
	if err != nil {
		return err
	}
	return removeEmpty(dir)
}

func removeFile(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// link makes a symbolic link to a block device in the pod's directory.
func link(device, path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	if err := os.Symlink(device, path); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}
