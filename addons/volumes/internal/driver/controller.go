package driver

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// ControllerGetCapabilities implements [csi.ControllerServer].
func (d *Driver) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	response := &csi.ControllerGetCapabilitiesResponse{}
	for _, t := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_GET_CAPACITY,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_LIST_SNAPSHOTS,
		csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		response.Capabilities = append(response.Capabilities, &csi.ControllerServiceCapability{
			Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: t}},
		})
	}
	return response, nil
}

// CreateVolume implements [csi.ControllerServer].
func (d *Driver) CreateVolume(ctx context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	if r.Name == "" || len(r.VolumeCapabilities) == 0 {
		return nil, failf(codes.InvalidArgument, "the request needs a name and volume capabilities")
	}
	if len(r.MutableParameters) > 0 {
		return nil, failf(codes.InvalidArgument, "%s has no mutable parameters", Name)
	}
	p, err := parseParameters(r.Parameters)
	if err != nil {
		return nil, err
	}
	for _, c := range r.VolumeCapabilities {
		if err := checkCapability(p.kind, c); err != nil {
			return nil, err
		}
	}
	name := volumeid.NameFor(r.Name)
	release, err := d.locks.acquire(ctx, pool.Volumes, name)
	if err != nil {
		return nil, err
	}
	defer release()
	create := d.createLocal
	if p.kind == kindNFS {
		create = d.createOnNFS
	}
	volume, err := create(ctx, name, p, r)
	return &csi.CreateVolumeResponse{Volume: volume}, err
}

func (d *Driver) createLocal(ctx context.Context, name string, p parameters, r *csi.CreateVolumeRequest) (*csi.Volume, error) {
	requisite := r.AccessibilityRequirements.GetRequisite()
	if len(requisite) > 0 && !slices.ContainsFunc(requisite, d.isHere) {
		return nil, failf(codes.ResourceExhausted, "the requested topology excludes node %s", d.node)
	}
	want := pool.Record{Kind: p.kind, Claim: p.claim}
	sourceArea := pool.Snapshots
	if want.Source = r.VolumeContentSource.GetSnapshot().GetSnapshotId(); want.Source == "" {
		sourceArea, want.Source = pool.Volumes, r.VolumeContentSource.GetVolume().GetVolumeId()
	}
	home, err := d.pool.Named(p.pool)
	if err != nil {
		return nil, err
	}
	e, err := home.Get(pool.Volumes, name)
	if errors.Is(err, pool.ErrNotFound) {
		e, err = d.createEntry(ctx, home, name, want, sourceArea, r)
	}
	if err != nil {
		return nil, err
	}
	size := r.CapacityRange
	if e.Kind != want.Kind || e.Source != want.Source || e.Bytes < size.GetRequiredBytes() || e.Bytes > cmp.Or(size.GetLimitBytes(), math.MaxInt64) {
		return nil, failf(codes.AlreadyExists, "volume %s exists with another type, size or source", name)
	}
	return &csi.Volume{
		VolumeId: d.localID(name), CapacityBytes: e.Bytes, ContentSource: r.VolumeContentSource,
		AccessibleTopology: []*csi.Topology{d.topology()},
	}, nil
}

func (d *Driver) createEntry(ctx context.Context, home *pool.Pool, name string, want pool.Record, sourceArea pool.Area, r *csi.CreateVolumeRequest) (*pool.Entry, error) {
	if m := r.VolumeCapabilities[0].GetMount(); m != nil && want.Kind == pool.Image {
		want.Filesystem = cmp.Or(m.FsType, defaultFilesystem)
	}
	var err error
	if want.Bytes, err = sizeFor(r.CapacityRange, want.Kind, pool.Filesystems[want.Filesystem].MinBytes); err != nil {
		return nil, err
	}
	var source *pool.Entry
	if want.Source != "" {
		t, err := d.open(ctx, sourceArea, want.Source)
		if err != nil {
			return nil, err
		}
		defer t.release()
		if t.kind() != want.Kind {
			return nil, failf(codes.InvalidArgument, "the source has type %s and the class has type %s: use the class of the source", t.kind(), want.Kind)
		}
		if want.Filesystem != "" && t.entry.Filesystem != "" {
			if asked := r.VolumeCapabilities[0].GetMount().FsType; asked != "" && asked != t.entry.Filesystem {
				return nil, failf(codes.InvalidArgument, "the source has %s and the class asks for %s: use the class of the source", t.entry.Filesystem, asked)
			}
			want.Filesystem = t.entry.Filesystem
		}
		if source = t.entry; r.CapacityRange == nil {
			want.Bytes = source.Bytes
		} else if want.Bytes < source.Bytes {
			return nil, failf(codes.OutOfRange, "the source has %s: ask for at least as much", resource.NewQuantity(source.Bytes, resource.BinarySI))
		}
	}
	if err := home.CheckFree(want.Bytes); err != nil {
		return nil, err
	}
	return home.Create(ctx, pool.Volumes, name, want, source)
}

func (d *Driver) topology() *csi.Topology {
	return &csi.Topology{Segments: map[string]string{TopologyKey: d.node}}
}

func (d *Driver) isHere(t *csi.Topology) bool { return t.Segments[TopologyKey] == d.node }

// DeleteVolume implements [csi.ControllerServer].
func (d *Driver) DeleteVolume(ctx context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	t, err := d.open(ctx, pool.Volumes, r.VolumeId)
	if err != nil {
		return &csi.DeleteVolumeResponse{}, ignoreNotFound(err)
	}
	defer t.release()
	if t.OnNFS() {
		return &csi.DeleteVolumeResponse{}, d.deleteOnNFS(ctx, t.ID, r.Secrets[MountOptionsSecret])
	}
	return &csi.DeleteVolumeResponse{}, t.entry.Pool().Delete(t.entry)
}

func ignoreNotFound(err error) error {
	if errors.Is(err, pool.ErrNotFound) {
		return nil
	}
	return err
}

// ValidateVolumeCapabilities implements [csi.ControllerServer].
func (d *Driver) ValidateVolumeCapabilities(ctx context.Context, r *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	if len(r.VolumeCapabilities) == 0 {
		return nil, failf(codes.InvalidArgument, "the request has no volume capabilities")
	}
	t, err := d.open(ctx, pool.Volumes, r.VolumeId)
	if err != nil {
		return nil, err
	}
	defer t.release()
	for _, c := range r.VolumeCapabilities {
		if err := checkCapability(t.kind(), c); err != nil {
			return &csi.ValidateVolumeCapabilitiesResponse{Message: err.Error()}, nil
		}
	}
	return &csi.ValidateVolumeCapabilitiesResponse{
		Confirmed: &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: r.VolumeCapabilities},
	}, nil
}

// GetCapacity implements [csi.ControllerServer]. An NFS class has no limit. Neither the parameters
// nor the server are checked: a pod must reach provisioning for its claim to be told what is wrong.
func (d *Driver) GetCapacity(_ context.Context, r *csi.GetCapacityRequest) (*csi.GetCapacityResponse, error) {
	if kindOf(r.Parameters) == kindNFS {
		return &csi.GetCapacityResponse{AvailableCapacity: math.MaxInt64}, nil
	}
	p, _ := parseParameters(r.Parameters)
	home, missing := d.pool.Named(p.pool)
	if missing != nil || r.AccessibleTopology != nil && !d.isHere(r.AccessibleTopology) {
		return &csi.GetCapacityResponse{}, nil
	}
	free, err := home.Capacity()
	return &csi.GetCapacityResponse{AvailableCapacity: free}, err
}

// ControllerExpandVolume implements [csi.ControllerServer]. Only an image has a size that is enforced.
// For the other types the size is a figure in the record or in the PersistentVolume.
func (d *Driver) ControllerExpandVolume(ctx context.Context, r *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	if r.CapacityRange == nil {
		return nil, failf(codes.InvalidArgument, "the request has no capacity range")
	}
	t, err := d.open(ctx, pool.Volumes, r.VolumeId)
	if err != nil {
		return nil, err
	}
	defer t.release()
	if t.OnNFS() {
		size, err := sizeFor(r.CapacityRange, kindNFS, 0)
		return &csi.ControllerExpandVolumeResponse{CapacityBytes: size}, err
	}
	size, err := sizeFor(r.CapacityRange, t.entry.Kind, t.entry.Bytes)
	if err == nil {
		err = t.entry.Pool().CheckFree(size - t.entry.Bytes)
	}
	if err == nil {
		err = t.entry.Pool().Expand(t.entry, size)
	}
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: size, NodeExpansionRequired: t.entry.Kind == pool.Image}, err
}
