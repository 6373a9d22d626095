// Package csitest serves the node service of a CSI driver for tests of the kubelet. Its volumes are
// directories that it bind-mounts, so a test needs a mount namespace of its own.
package csitest

import (
	"context"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/xebec-io/xebec/internal/linux/mount"
)

// Name is the driver's name.
const Name = "csi.example.com"

// Hook runs in place of a call, which it makes with do if it wants to.
type Hook func(ctx context.Context, request any, do func() error) error

// Driver is a CSI driver that records its calls.
type Driver struct {
	csi.UnimplementedNodeServer
	registration.UnimplementedRegistrationServer

	// Dir has a directory for each volume ID. A block volume's ID is the path of a device.
	Dir          string
	Capabilities []csi.NodeServiceCapability_RPC_Type

	socket string

	mu    sync.Mutex // guards the rest
	calls []string
	last  map[string]any
	hooks map[string]Hook
}

// Serve serves the driver and its registration on one socket, until stop is called or the test ends.
func (d *Driver) Serve(t testing.TB, socket string) (stop func()) {
	t.Helper()
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	d.socket = socket
	server := grpc.NewServer(grpc.UnaryInterceptor(d.intercept))
	csi.RegisterNodeServer(server, d)
	registration.RegisterRegistrationServer(server, d)
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return server.Stop
}

// On sets the hook for a call such as "Stage" or "GetInfo". nil removes it.
func (d *Driver) On(call string, hook Hook) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.hooks == nil {
		d.hooks = map[string]Hook{}
	}
	d.hooks[call] = hook
}

// Calls returns the calls that change a volume since it was last called, such as "Stage Publish".
func (d *Driver) Calls() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	calls := slices.DeleteFunc(d.calls, func(c string) bool { return strings.HasPrefix(c, "Get") })
	d.calls = nil
	return strings.Join(calls, " ")
}

// Last returns the last request of a call, or nil.
func (d *Driver) Last(call string) any {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.last[call]
}

func (d *Driver) intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (response any, err error) {
	call, node := strings.CutPrefix(path.Base(info.FullMethod), "Node")
	if !node {
		return handler(ctx, request)
	}
	call = strings.TrimSuffix(call, "Volume")
	d.mu.Lock()
	if d.last == nil {
		d.last = map[string]any{}
	}
	d.calls, d.last[call] = append(d.calls, call), request
	hook := d.hooks[call]
	d.mu.Unlock()
	if hook == nil {
		return handler(ctx, request)
	}
	err = hook(ctx, request, func() (err error) {
		response, err = handler(ctx, request)
		return err
	})
	return response, err
}

// GetInfo belongs to the registration service.
func (d *Driver) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: Name, Endpoint: d.socket, SupportedVersions: []string{"1.0.0"}}, nil
}

// NotifyRegistrationStatus belongs to the registration service.
func (*Driver) NotifyRegistrationStatus(context.Context, *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	return &registration.RegistrationStatusResponse{}, nil
}

// NodeGetInfo reports the name of Dir as the node's ID.
func (d *Driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{
		NodeId: filepath.Base(d.Dir), MaxVolumesPerNode: 7, AccessibleTopology: &csi.Topology{Segments: map[string]string{Name + "/zone": "a"}},
	}, nil
}

// NodeGetCapabilities reports Capabilities.
func (d *Driver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	r := &csi.NodeGetCapabilitiesResponse{}
	for _, c := range d.Capabilities {
		r.Capabilities = append(r.Capabilities, &csi.NodeServiceCapability{Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: c}}})
	}
	return r, nil
}

// NodeStageVolume mounts the volume's directory.
func (d *Driver) NodeStageVolume(_ context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	if r.VolumeCapability.GetBlock() != nil {
		return &csi.NodeStageVolumeResponse{}, nil
	}
	return &csi.NodeStageVolumeResponse{}, bind(filepath.Join(d.Dir, r.VolumeId), r.StagingTargetPath)
}

// NodePublishVolume mounts the staging path if there is one, and otherwise the volume itself.
func (d *Driver) NodePublishVolume(_ context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	source := filepath.Join(d.Dir, r.VolumeId)
	if r.VolumeCapability.GetBlock() != nil {
		source = r.VolumeId
	} else if r.StagingTargetPath != "" {
		source = r.StagingTargetPath
	}
	return &csi.NodePublishVolumeResponse{}, bind(source, r.TargetPath)
}

// NodeUnpublishVolume unmounts the target, and leaves its removal to the kubelet.
func (*Driver) NodeUnpublishVolume(_ context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	return &csi.NodeUnpublishVolumeResponse{}, unmount(r.TargetPath)
}

// NodeUnstageVolume unmounts the staging path.
func (*Driver) NodeUnstageVolume(_ context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	return &csi.NodeUnstageVolumeResponse{}, unmount(r.StagingTargetPath)
}

// NodeExpandVolume has nothing to do for a directory.
func (*Driver) NodeExpandVolume(context.Context, *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	return &csi.NodeExpandVolumeResponse{}, nil
}

// NodeGetVolumeStats reports 400 of 1000 bytes as used.
func (*Driver) NodeGetVolumeStats(context.Context, *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{{Unit: csi.VolumeUsage_BYTES, Total: 1000, Used: 400, Available: 600}}}, nil
}

func bind(source, target string) error {
	if points, err := mount.Points(target); err != nil || len(points) > 0 {
		return err
	}
	if _, err := os.Stat(source); err != nil {
		if err := os.MkdirAll(source, 0o755); err != nil {
			return err
		}
	}
	return mount.Beneath(filepath.Dir(source), filepath.Base(source), target)
}

// unmount is not lazy, so it fails if the kubelet has left something mounted inside.
func unmount(path string) error {
	if err := unix.Unmount(path, 0); err != unix.EINVAL && err != unix.ENOENT {
		return err
	}
	return nil
}
