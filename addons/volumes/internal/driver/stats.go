package driver

import (
	"context"
	"errors"
	"io/fs"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
)

// statsArea has locks of its own. Measuring a large directory must not delay mounts, and a dead NFS
// server must block only one call at a time.
const statsArea pool.Area = "stats"

// NodeGetVolumeStats implements [csi.NodeServer]. A directory is measured against the size of its
// claim, so that alerts on full volumes work although that size is not enforced.
func (d *Driver) NodeGetVolumeStats(ctx context.Context, r *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	if r.VolumePath == "" {
		return nil, failf(codes.InvalidArgument, "the request has no volume path")
	}
	t, err := d.open(ctx, pool.Volumes, r.VolumeId)
	if err != nil {
		return nil, err
	}
	t.release()
	release, err := d.locks.acquire(ctx, statsArea, t.Name)
	if err != nil {
		return nil, err
	}
	defer release()
	if mounted, err := mountinfo.Mounted(r.VolumePath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	} else if !mounted {
		return nil, failf(codes.NotFound, "no volume is mounted at %s", r.VolumePath)
	}

	var file unix.Stat_t
	var s unix.Statfs_t
	if err := errors.Join(unix.Stat(r.VolumePath, &file), unix.Statfs(r.VolumePath, &s)); err != nil {
		return nil, err
	}
	if file.Mode&unix.S_IFMT == unix.S_IFBLK && t.kind() == pool.Image {
		return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{{Unit: csi.VolumeUsage_BYTES, Total: t.entry.Bytes}}}, nil
	}
	bytes := &csi.VolumeUsage{
		Unit: csi.VolumeUsage_BYTES, Total: int64(s.Blocks) * s.Frsize, Used: int64(s.Blocks-s.Bfree) * s.Frsize, Available: int64(s.Bavail) * s.Frsize,
	}
	inodes := &csi.VolumeUsage{Unit: csi.VolumeUsage_INODES, Total: int64(s.Files), Used: int64(s.Files - s.Ffree), Available: int64(s.Ffree)}
	if t.kind() == pool.Directory {
		usage, err := t.entry.Usage(ctx)
		if err != nil {
			return nil, err
		}
		bytes.Total, bytes.Used, inodes.Used = t.entry.Bytes, usage.Bytes, usage.Inodes
		bytes.Available = max(min(bytes.Available, bytes.Total-bytes.Used), 0)
	}
	return &csi.NodeGetVolumeStatsResponse{Usage: []*csi.VolumeUsage{bytes, inodes}}, nil
}
