// Package driver is the CSI driver of the built-in volumes: the identity, controller and node
// services, and the kubelet's plugin registration, all on one socket.
//
// Each node runs all three services. The controller service manages the local volumes of its own
// node, and NFS volumes from any node. The package does not talk to the Kubernetes API.
package driver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const (
	// Name is the name of the CSIDriver and the provisioner of its classes.
	Name = volumeid.Driver
	// TopologyKey is the node label whose value is the node's name.
	TopologyKey = volumeid.TopologyKey
)

// Driver implements the CSI services. Calls for one volume wait for each other.
type Driver struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer
	registration.UnimplementedRegistrationServer

	node  string
	pool  *pool.Pool
	log   *slog.Logger
	locks locks
	// writers maps the ID of a single-writer volume to its target path. It does not survive a restart;
	// the scheduler and the kubelet enforce that mode too.
	writers sync.Map
	// growFailures maps the ID of a staged volume to the error of growing it while it was staged.
	growFailures sync.Map
	// freezing is held for reading while a transfer has a volume frozen.
	freezing sync.RWMutex
}

// New returns the driver of a node, and undoes what an earlier process was killed in the middle of.
func New(node string, p *pool.Pool, log *slog.Logger) (*Driver, error) {
	d := &Driver{node: node, pool: p, log: log}
	if err := p.Thaw(); err != nil {
		log.Warn("thawing volumes failed", "err", err)
	}
	return d, mount.RemoveAll(d.pool.SharesDir())
}

// Serve listens on a socket until ctx ends. A kubelet registers the driver if the socket is in its
// plugins_registry directory.
func (d *Driver) Serve(ctx context.Context, socket string) error {
	listener, err := listen(socket)
	if err != nil {
		return err
	}
	defer listener.Close()
	server := grpc.NewServer(grpc.UnaryInterceptor(d.intercept), grpc.WaitForHandlers(true))
	csi.RegisterIdentityServer(server, d)
	csi.RegisterControllerServer(server, d)
	csi.RegisterNodeServer(server, d)
	registration.RegisterRegistrationServer(server, d)
	defer context.AfterFunc(ctx, server.Stop)()
	if err := server.Serve(listener); ctx.Err() == nil {
		return err
	}
	return nil
}

// listen opens a socket that only root can use.
func listen(socket string) (net.Listener, error) {
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(socket, 0o600); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

func (d *Driver) intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (response any, err error) {
	err = component.Catch(func() error {
		response, err = handler(ctx, request)
		return err
	})
	if err != nil {
		d.log.Warn("CSI call failed", "method", info.FullMethod, "err", err)
		return nil, status.Error(Code(err), err.Error())
	}
	return response, nil
}

// callError is an error whose gRPC code the CSI specification prescribes.
type callError struct {
	code    codes.Code
	message string
}

func (e *callError) Error() string { return e.message }

func failf(code codes.Code, format string, args ...any) error {
	return &callError{code, fmt.Sprintf(format, args...)}
}

// Code returns the gRPC code for an error of a [Driver] method.
func Code(err error) codes.Code {
	if e, ok := errors.AsType[*callError](err); ok {
		return e.code
	}
	switch {
	case errors.Is(err, pool.ErrNotFound):
		return codes.NotFound
	case errors.Is(err, pool.ErrNoSpace), errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return codes.ResourceExhausted
	case errors.Is(err, pool.ErrInUse), errors.Is(err, pool.ErrNeedsRestart):
		return codes.FailedPrecondition
	case errors.Is(err, pool.ErrChanged):
		return codes.Aborted
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return status.FromContextError(err).Code()
	}
	if s, ok := status.FromError(err); ok {
		return s.Code()
	}
	return codes.Internal
}

// GetInfo tells the kubelet that the socket is that of a CSI driver.
func (d *Driver) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: Name, SupportedVersions: []string{"1.0.0"}}, nil
}

// NotifyRegistrationStatus logs the kubelet's decision.
func (d *Driver) NotifyRegistrationStatus(_ context.Context, s *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	if s.PluginRegistered {
		d.log.Info("volume driver registered with the kubelet")
	} else {
		d.log.Warn("kubelet rejected the volume driver", "err", s.Error)
	}
	return &registration.RegistrationStatusResponse{}, nil
}

// GetPluginInfo implements [csi.IdentityServer].
func (d *Driver) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: Name, VendorVersion: release.Version}, nil
}

// GetPluginCapabilities implements [csi.IdentityServer].
func (d *Driver) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	service := func(t csi.PluginCapability_Service_Type) *csi.PluginCapability {
		return &csi.PluginCapability{Type: &csi.PluginCapability_Service_{Service: &csi.PluginCapability_Service{Type: t}}}
	}
	return &csi.GetPluginCapabilitiesResponse{Capabilities: []*csi.PluginCapability{
		service(csi.PluginCapability_Service_CONTROLLER_SERVICE),
		service(csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS),
		{Type: &csi.PluginCapability_VolumeExpansion_{
			VolumeExpansion: &csi.PluginCapability_VolumeExpansion{Type: csi.PluginCapability_VolumeExpansion_ONLINE},
		}},
	}}, nil
}

// Probe implements [csi.IdentityServer].
func (d *Driver) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	if _, err := d.pool.Free(); err != nil {
		return nil, failf(codes.FailedPrecondition, "%v", err)
	}
	return &csi.ProbeResponse{Ready: wrapperspb.Bool(true)}, nil
}
