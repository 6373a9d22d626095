package driver

import (
	"context"
	"errors"
	"net/http"
	"os"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// Transfers returns the handler of the protocol of package transfer.
func (d *Driver) Transfers() http.Handler {
	return &transfer.Handler{Operations: map[transfer.Operation]func(context.Context, *transfer.Call) error{
		transfer.Stat:    d.stat,
		transfer.Send:    d.withSource(d.send),
		transfer.Rebase:  d.withSource(rebase),
		transfer.Hold:    d.withSource(hold),
		transfer.Prepare: d.prepare,
		transfer.Inspect: d.withCopy(inspect),
		transfer.Receive: d.withCopy(receive),
		transfer.List:    d.withCopy(list),
		transfer.Commit:  d.commit,
	}}
}

// ServeTransfers serves [Driver.Transfers] on a socket until ctx ends.
func (d *Driver) ServeTransfers(ctx context.Context, socket string) error {
	listener, err := listen(socket)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: d.Transfers()}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(listener); ctx.Err() == nil {
		return err
	}
	// The process may end before a handler does, and a frozen volume must not wait for the next one.
	d.freezing.Lock()
	defer d.freezing.Unlock()
	return nil
}

// stat takes no lock, so that it answers during a long operation.
func (d *Driver) stat(_ context.Context, c *transfer.Call) error {
	id, _ := volumeid.Parse(c.Handle)
	if id.Node != d.node {
		return errors.New("the request has reached node " + d.node)
	}
	_, err := d.pool.Find(pool.Volumes, id.Name)
	return err
}

// view is a volume whose files can be reached at root.
type view struct {
	*target
	root    string
	unmount func()
}

// openView locks a local volume, and mounts it if it is the image of a file system. That mount shares
// its state with those of the pods.
func (d *Driver) openView(ctx context.Context, v transfer.Volume) (_ *view, err error) {
	t, err := d.open(ctx, pool.Volumes, v.Handle)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			t.release()
		}
	}()
	if t.OnNFS() {
		return nil, transfer.Reject(errors.New("the volume is on an NFS server"))
	} else if t.kind() == pool.Directory || v.Block {
		return &view{t, t.entry.Data(), func() {}}, nil
	}
	point, unmount, err := d.newMountPoint()
	if err != nil {
		return nil, err
	}
	if err := d.stage(ctx, t, point, &csi.VolumeCapability_MountVolume{MountFlags: v.MountOptions}); err != nil {
		unmount()
		return nil, err
	}
	return &view{t, point, unmount}, nil
}

// newMountPoint returns a directory for a short-lived mount.
func (d *Driver) newMountPoint() (point string, remove func(), err error) {
	if err = os.MkdirAll(d.pool.SharesDir(), 0o700); err == nil {
		point, err = os.MkdirTemp(d.pool.SharesDir(), pool.OwnMountPrefix)
	}
	return point, func() {
		_ = unix.Unmount(point, unix.MNT_DETACH) // The next start removes what is left.
		_ = unix.Rmdir(point)
	}, err
}
