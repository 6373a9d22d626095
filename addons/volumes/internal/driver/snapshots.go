package driver

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// CreateSnapshot implements [csi.ControllerServer]. A snapshot is a copy in the pool of its volume.
func (d *Driver) CreateSnapshot(ctx context.Context, r *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	if r.Name == "" || r.SourceVolumeId == "" {
		return nil, failf(codes.InvalidArgument, "the request needs a name and a source volume")
	}
	if len(r.Parameters) > 0 {
		return nil, failf(codes.InvalidArgument, "a snapshot class of %s has no parameters: remove them", Name)
	}
	name := volumeid.NameFor(r.Name)
	release, err := d.locks.acquire(ctx, pool.Snapshots, name)
	if err != nil {
		return nil, err
	}
	defer release()
	e, err := d.pool.Find(pool.Snapshots, name)
	if errors.Is(err, pool.ErrNotFound) || errors.Is(err, pool.ErrNoDisk) { // It belongs on the disk of its volume.
		e, err = d.takeSnapshot(ctx, name, r.SourceVolumeId)
	}
	if err != nil {
		return nil, err
	}
	if e.Source != r.SourceVolumeId {
		return nil, failf(codes.AlreadyExists, "snapshot %s exists and is of volume %s", name, e.Source)
	}
	return &csi.CreateSnapshotResponse{Snapshot: d.describeSnapshot(e)}, nil
}

func (d *Driver) takeSnapshot(ctx context.Context, name, volume string) (*pool.Entry, error) {
	t, err := d.open(ctx, pool.Volumes, volume)
	if err != nil {
		return nil, err
	}
	defer t.release()
	if t.OnNFS() {
		return nil, failf(codes.InvalidArgument, "an NFS volume has no snapshots: use those of the server %s", t.Server)
	}
	r := pool.Record{Kind: t.entry.Kind, Bytes: t.entry.Bytes, Filesystem: t.entry.Filesystem, Source: volume, Claim: t.entry.Claim}
	return t.entry.Pool().Create(ctx, pool.Snapshots, name, r, t.entry)
}

func (d *Driver) describeSnapshot(e *pool.Entry) *csi.Snapshot {
	return &csi.Snapshot{
		SnapshotId: d.localID(e.Name), SourceVolumeId: e.Source, SizeBytes: e.Bytes, CreationTime: timestamppb.New(e.Created), ReadyToUse: true,
	}
}

// DeleteSnapshot implements [csi.ControllerServer].
func (d *Driver) DeleteSnapshot(ctx context.Context, r *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	t, err := d.open(ctx, pool.Snapshots, r.SnapshotId)
	if err != nil {
		return &csi.DeleteSnapshotResponse{}, ignoreNotFound(err)
	}
	defer t.release()
	return &csi.DeleteSnapshotResponse{}, t.entry.Pool().Delete(t.entry)
}

// ListSnapshots implements [csi.ControllerServer]. The token is a position in the sorted list.
func (d *Driver) ListSnapshots(_ context.Context, r *csi.ListSnapshotsRequest) (*csi.ListSnapshotsResponse, error) {
	entries, err := pool.List(d.pool.Dir(), pool.Snapshots)
	if err != nil {
		return nil, err
	}
	entries = slices.DeleteFunc(entries, func(e *pool.Entry) bool {
		return e.Kind == "" || r.SnapshotId != "" && r.SnapshotId != d.localID(e.Name) || r.SourceVolumeId != "" && r.SourceVolumeId != e.Source
	})
	start := 0
	if r.StartingToken != "" {
		if start, err = strconv.Atoi(r.StartingToken); err != nil || start < 0 || start > len(entries) {
			return nil, failf(codes.Aborted, "the token %q is not valid: list from the start", r.StartingToken)
		}
	}
	response := &csi.ListSnapshotsResponse{}
	if end := start + int(r.MaxEntries); r.MaxEntries > 0 && end < len(entries) {
		entries, response.NextToken = entries[:end], strconv.Itoa(end)
	}
	for _, e := range entries[start:] {
		response.Entries = append(response.Entries, &csi.ListSnapshotsResponse_Entry{Snapshot: d.describeSnapshot(e)})
	}
	return response, nil
}
