package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/addons/volumes/internal/tree"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/disk"
)

// withSource runs an operation without the volume's lock, so that pods can start and stop meanwhile.
func (d *Driver) withSource(do func(context.Context, *transfer.Call, *view) error) func(context.Context, *transfer.Call) error {
	return func(ctx context.Context, c *transfer.Call) error {
		v, err := d.openView(ctx, c.Volume)
		if err != nil {
			return err
		}
		defer v.unmount()
		v.release()
		return do(ctx, c, v)
	}
}

func hold(ctx context.Context, c *transfer.Call, _ *view) error {
	c.Respond(transfer.Response{})
	<-ctx.Done()
	return nil
}

func rebase(_ context.Context, c *transfer.Call, v *view) error {
	return v.writeListing(c, tree.NewDecoder(c.Body).CopyTo)
}

// writeListing stores the listing of c.Next, and drops those that the master no longer needs.
func (v *view) writeListing(c *transfer.Call, write func(*tree.Encoder) error) error {
	dir := v.entry.Listings(c.Peer)
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	old, err := os.ReadDir(dir)
	for _, e := range old {
		if e.Name() != c.Base && e.Name() != c.Keep {
			err = cmp.Or(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	if err != nil {
		return err
	}
	return disk.Replace(filepath.Join(dir, c.Next), filepath.Join(dir, ".new"), 0o600, func(f *os.File) error {
		return write(tree.NewEncoder(v.entry.Pool().Limit(f)))
	})
}

func (d *Driver) send(ctx context.Context, c *transfer.Call, v *view) (err error) {
	var pass tree.Pass
	if c.Base != "" {
		base, openErr := os.Open(filepath.Join(v.entry.Listings(c.Peer), c.Base))
		if openErr != nil {
			return fmt.Errorf("%w: %v", transfer.ErrOtherBase, openErr)
		}
		defer func() {
			if base.Close(); errors.Is(err, tree.ErrMalformed) { // The next attempt does without it.
				err = errors.Join(err, os.Remove(base.Name()))
			}
		}()
		pass.Base = tree.NewDecoder(base)
	}
	var response transfer.Response
	switch c.Mode {
	case transfer.Snapshot:
		return d.sendSnapshot(ctx, c, v, pass)
	case transfer.Stopped:
		locked, err := d.open(ctx, pool.Volumes, c.Handle)
		if err != nil {
			return err
		}
		defer locked.release()
		if err := locked.entry.CheckUnpublished(c.Block); err != nil {
			return err
		}
		pass.Quiet, response.Consistency = true, volumeapi.Unchanged
	}
	return v.writeListing(c, func(listing *tree.Encoder) error {
		pass.Listing, pass.Patch = listing, tree.NewEncoder(c.Respond(response))
		return pass.Patch.Fail(tree.Diff(ctx, v.root, pass))
	})
}

func (d *Driver) sendSnapshot(ctx context.Context, c *transfer.Call, v *view, pass tree.Pass) error {
	spool, err := v.entry.Pool().TemporaryFile()
	if err != nil {
		return err
	}
	defer spool.Close()
	var response transfer.Response
	if err := v.writeListing(c, func(listing *tree.Encoder) (err error) {
		pass.Listing, pass.Patch = listing, tree.NewEncoder(v.entry.Pool().Limit(spool))
		if v.kind() == pool.Image && !c.Block {
			response.Moment, err = d.diffFrozen(ctx, c, v, pass)
		} else {
			response.Moment, err = diffWatched(ctx, v, pass)
		}
		return err
	}); err != nil {
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_, err = io.Copy(c.Respond(response), spool)
	return err
}

func (d *Driver) diffFrozen(ctx context.Context, c *transfer.Call, v *view, pass tree.Pass) (m volumeapi.Moment, _ error) {
	if err := tree.Sync(v.root); err != nil { // The freeze then has little to write.
		return m, err
	}
	locked, err := d.open(ctx, pool.Volumes, c.Handle)
	if err != nil {
		return m, err
	}
	defer locked.release()
	d.freezing.RLock()
	defer d.freezing.RUnlock()
	if err := ctx.Err(); err != nil {
		return m, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.MaxPause)
	defer cancel()
	start := time.Now()
	pass.Quiet = true
	err = locked.entry.WhileQuiet(func() error { return tree.Diff(ctx, v.root, pass) })
	if errors.Is(err, context.DeadlineExceeded) {
		err = transfer.Reject(fmt.Errorf("reading the changed files would block the volume's writers for over %s: "+
			"allow more with the claim's annotation %s/max-pause", c.MaxPause, Name))
	}
	m.Consistency, m.Paused.Duration = volumeapi.Frozen, time.Since(start).Round(time.Millisecond)
	return m, err
}

// diffWatched is for a volume that cannot be frozen.
func diffWatched(ctx context.Context, v *view, pass tree.Pass) (m volumeapi.Moment, _ error) {
	err := v.entry.WhileQuiet(func() error {
		changed, err := tree.ChangesDuring(ctx, v.root, func() error { return tree.Diff(ctx, v.root, pass) })
		if m.Consistency = volumeapi.Unchanged; changed {
			m.Consistency = volumeapi.Inconsistent
		}
		return err
	})
	return m, err
}
