package source

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/xebec-io/xebec/etcd/dbfile"
)

// stallTimeout is how long a download may be silent.
const stallTimeout = time.Minute

func (r *Remote) snapshotPath() string { return filepath.Join(r.Dir, "source.db") }

// RemoveSnapshot deletes the download that a killed process may have left.
func (r *Remote) RemoveSnapshot() { _ = os.Remove(r.snapshotPath()) } // The next one replaces it otherwise.

func (r *Remote) Snapshot(ctx context.Context, read func(dbfile.Meta, iter.Seq2[dbfile.Change, error]) error) error {
	out, err := os.OpenFile(r.snapshotPath(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer r.RemoveSnapshot()
	if err := errors.Join(explain(r.download(ctx, out)), out.Close()); err != nil {
		return err
	}
	// A snapshot does not name its cluster, but the next response on the connection does.
	if _, err := r.client.Get(ctx, "\x00"); err != nil {
		return err
	}
	file, err := dbfile.Open(out.Name())
	if err != nil {
		return err
	}
	defer file.Close()
	meta, err := file.Meta()
	if err != nil {
		return err
	}
	return read(meta, file.Changes())
}

func (m *member) download(ctx context.Context, to io.Writer) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(stallTimeout, func() { cancel(errors.New("the download has stalled")) })
	defer stalled.Stop()
	stream, err := pb.NewMaintenanceClient(m.client.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
	for err == nil {
		var part *pb.SnapshotResponse
		if part, err = stream.Recv(); err == io.EOF {
			return nil
		} else if err == nil {
			stalled.Reset(stallTimeout)
			_, err = to.Write(part.Blob)
		}
	}
	return cmp.Or(context.Cause(ctx), err)
}
