package driver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/xebec-io/xebec/internal/linux/nfs"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// MountOptionsSecret is the key of the mount options in the secrets of DeleteVolume. That request
// has no other field for them, and the share may not be reachable without them.
const MountOptionsSecret = "mountOptions"

const shareMountTimeout = 30 * time.Second

func (d *Driver) createOnNFS(ctx context.Context, name string, p parameters, r *csi.CreateVolumeRequest) (*csi.Volume, error) {
	if r.VolumeContentSource != nil {
		return nil, failf(codes.InvalidArgument, "an NFS volume cannot start as a clone or from a snapshot: remove the data source, or use a local class")
	}
	size, err := sizeFor(r.CapacityRange, kindNFS, 0)
	if err != nil {
		return nil, err
	}
	id := volumeid.ID{Name: name, Server: p.server, Share: p.share}
	err = d.withShare(ctx, id, r.VolumeCapabilities[0].GetMount().GetMountFlags(), func(share *os.Root) error {
		if err := share.Mkdir(name, 0o777); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		return share.Chmod(name, 0o777)
	})
	return &csi.Volume{VolumeId: id.String(), CapacityBytes: size}, err
}

func (d *Driver) deleteOnNFS(ctx context.Context, id volumeid.ID, options string) error {
	return d.withShare(ctx, id, []string{options}, func(share *os.Root) error { return share.RemoveAll(id.Name) })
}

// withShare calls f with the share of a volume mounted.
func (d *Driver) withShare(ctx context.Context, id volumeid.ID, options []string, f func(*os.Root) error) error {
	point, unmount, err := d.newMountPoint()
	if err != nil {
		return err
	}
	defer unmount()
	ctx, cancel := context.WithTimeout(ctx, shareMountTimeout)
	defer cancel()
	// A soft mount makes the calls of f fail if the server goes away. The last option of a name wins.
	options = append(options[:len(options):len(options)], "rw", "soft", "timeo=100", "retrans=2")
	if err := nfs.Mount(ctx, id.Server, id.Share, point, options); err != nil {
		return err
	}
	share, err := os.OpenRoot(point)
	if err != nil {
		return err
	}
	defer share.Close()
	switch err := f(share); {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, unix.EROFS):
		return fmt.Errorf("%s:%s: %w: export the share with rw and no_root_squash", id.Server, id.Share, err)
	case err != nil:
		// The cause is not wrapped, because a full share is not cured by another node.
		return fmt.Errorf("%s:%s: %v", id.Server, id.Share, err)
	}
	return nil
}
