package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/addons/volumes/internal/tree"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const maxCreateRequestBytes = 1 << 20

var errCommitted = errors.New("the copy has become a volume")

// checkCopy returns the name that a copy gets when it is committed.
func (d *Driver) checkCopy(handle string) (string, error) {
	id, _ := volumeid.Parse(handle)
	name, isCopy := strings.CutSuffix(id.Name, transfer.CopySuffix)
	if !isCopy || id.Node != d.node {
		return "", transfer.Reject(fmt.Errorf("%q is not a copy on node %s", handle, d.node))
	}
	if _, err := d.pool.Find(pool.Volumes, name); err == nil {
		return "", errCommitted
	}
	return name, nil
}

// withCopy runs an operation with the copy's lock, after completing an interrupted one.
func (d *Driver) withCopy(do func(context.Context, *transfer.Call, *view) error) func(context.Context, *transfer.Call) error {
	return func(ctx context.Context, c *transfer.Call) error {
		if _, err := d.checkCopy(c.Handle); err != nil {
			return err
		}
		v, err := d.openView(ctx, c.Volume)
		if err != nil {
			return err
		}
		defer v.release()
		defer v.unmount()
		if err = v.replayJournal(ctx); err == nil {
			err = do(ctx, c, v)
		}
		if errors.Is(err, syscall.ENOSPC) {
			return transfer.Reject(fmt.Errorf("the files do not fit into a volume of %s: expand the claim, or restore into a new one with a larger --size (%w)", pool.FormatBytes(v.entry.Bytes), err))
		}
		return err
	}
}

func (d *Driver) prepare(ctx context.Context, c *transfer.Call) error {
	name, err := d.checkCopy(c.Handle)
	if err != nil {
		return err
	}
	r := new(csi.CreateVolumeRequest)
	body, err := io.ReadAll(io.LimitReader(c.Body, maxCreateRequestBytes))
	if err := errors.Join(err, proto.Unmarshal(body, r)); err != nil {
		return err
	}
	if kindOf(r.Parameters) == kindNFS {
		return transfer.Reject(errors.New("a class of type nfs cannot hold a copy: use a local class"))
	}
	r.Name = name + transfer.CopySuffix
	if _, err = d.CreateVolume(ctx, r); Code(err) == codes.AlreadyExists {
		_, err = d.ControllerExpandVolume(ctx, &csi.ControllerExpandVolumeRequest{VolumeId: c.Handle, CapacityRange: r.CapacityRange})
	}
	if code := Code(err); code == codes.InvalidArgument || code == codes.OutOfRange {
		return transfer.Reject(err)
	} else if err != nil {
		return err
	}
	return d.withCopy(inspect)(ctx, c)
}

func inspect(_ context.Context, c *transfer.Call, v *view) error {
	if info, err := os.Stat(v.root); err != nil {
		return err
	} else if c.Block && info.Size() > v.entry.Bytes { // A commit would cut it off.
		return syscall.ENOSPC
	}
	c.Respond(transfer.Response{CopyState: v.entry.Copy, Bytes: v.entry.Bytes})
	return nil
}

func list(ctx context.Context, c *transfer.Call, v *view) error {
	if err := v.entry.SetCopyState(pool.CopyState{Generation: c.Next, Moment: v.entry.Copy.Moment}, false); err != nil {
		return err
	}
	listing := tree.NewEncoder(c.Respond(transfer.Response{}))
	return listing.Fail(tree.List(ctx, v.root, listing))
}

func receive(ctx context.Context, c *transfer.Call, v *view) (err error) {
	if c.Base != "" && c.Base != v.entry.Copy.Generation {
		return transfer.ErrOtherBase
	}
	patch, next := tree.NewDecoder(c.Body), pool.CopyState{Generation: c.Next, Moment: c.Moment}
	patch.Check = v.spaceCheck(c)
	if c.Atomic {
		// A crash before the state is set leaves the previous copy, and one after it is replayed.
		err = disk.Replace(v.entry.Journal(), v.entry.Journal()+".new", 0o600, func(f *os.File) error {
			return patch.CopyTo(tree.NewEncoder(v.entry.Pool().Limit(f)))
		})
	} else if err = v.entry.SetCopyState(pool.CopyState{}, false); err == nil {
		err = tree.Apply(ctx, v.root, patch)
	}
	if err == nil {
		err = v.entry.SetCopyState(next, c.Atomic)
	}
	if err == nil {
		err = v.replayJournal(ctx)
	}
	if err == nil {
		c.Respond(transfer.Response{Bytes: patch.Stats.Cost()})
	}
	return err
}

// spaceCheck keeps a patch from filling the node's disk. A file system in an image needs no check.
func (v *view) spaceCheck(c *transfer.Call) func(tree.Stats) error {
	var checked int64
	return func(s tree.Stats) error {
		if s.Cost() < checked || v.kind() == pool.Image && !c.Block {
			return nil
		}
		needed := int64(pool.CheckBytes)
		if checked = s.Cost() + needed; c.Atomic { // Nothing has been written yet.
			needed = checked
		}
		return v.entry.Pool().CheckFree(needed)
	}
}

func (v *view) replayJournal(ctx context.Context) error {
	if !v.entry.Journaled {
		return nil
	}
	with := func(do func(context.Context, string, *tree.Decoder) error) error {
		f, err := os.Open(v.entry.Journal())
		if err != nil {
			return err
		}
		defer f.Close()
		return do(ctx, v.root, tree.NewDecoder(f))
	}
	err := with(tree.Apply)
	if errors.Is(err, syscall.ENOSPC) && with(tree.MakeRoom) == nil {
		err = with(tree.Apply)
	}
	if err == nil {
		err = with(tree.Verify)
	}
	if errors.Is(err, tree.ErrMalformed) || errors.Is(err, os.ErrNotExist) {
		// No retry can succeed. The copy counts as incomplete, so the next refresh compares all of it.
		return errors.Join(fmt.Errorf("the copy is damaged: %w", err), v.entry.SetCopyState(pool.CopyState{}, false))
	} else if err != nil {
		return fmt.Errorf("the copy is unusable until its last changes can be applied: %w", err)
	}
	return v.entry.SetCopyState(v.entry.Copy, false)
}

func (d *Driver) commit(ctx context.Context, c *transfer.Call) error {
	name, err := d.checkCopy(c.Handle)
	if errors.Is(err, errCommitted) {
		return nil
	}
	return d.withCopy(func(_ context.Context, _ *transfer.Call, v *view) error {
		if v.entry.Copy.Time.IsZero() {
			return errors.New("the copy is incomplete")
		}
		v.unmount() // A pod may mount it as soon as it has its name.
		return v.entry.Commit(name)
	})(ctx, c)
}
