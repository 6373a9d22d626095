package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/store"
)

// Snapshots adapts a snapshot.Dir to raftnode.Snapshots. The simulator uses it too.
type Snapshots struct {
	*snapshot.Dir
	Cluster uint64
	Clock   Clock // for the snapshots' timestamps
}

var _ raftnode.Snapshots = (*Snapshots)(nil)

func (s *Snapshots) meta(m raftnode.SnapshotMeta, view raftnode.View) (snapshot.Meta, error) {
	conf, err := proto.Marshal(m.ConfState)
	return snapshot.Meta{
		Index: m.Index, Term: m.Term, ConfState: conf, ClusterID: s.Cluster, Time: s.Clock.Date(),
		Revision: int64(view.(*store.Snapshot).Revision()),
	}, err
}

// Save implements raftnode.Snapshots.
func (s *Snapshots) Save(ctx context.Context, m raftnode.SnapshotMeta, view raftnode.View) (int64, error) {
	meta, err := s.meta(m, view)
	if err != nil {
		return 0, err
	}
	info, err := s.Create(meta, func(w io.Writer) error { return writeTo(view, untilDone{ctx, w}) })
	return info.Bytes, err
}

// untilDone is a writer that fails once its context is done, so that a member can stop in the
// middle of a large snapshot.
type untilDone struct {
	ctx context.Context
	w   io.Writer
}

func (u untilDone) Write(p []byte) (int, error) {
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	return u.w.Write(p)
}

// Encode implements raftnode.Snapshots.
func (s *Snapshots) Encode(w io.Writer, m raftnode.SnapshotMeta, view raftnode.View) error {
	meta, err := s.meta(m, view)
	if err != nil {
		return err
	}
	out, err := snapshot.NewWriter(w, meta)
	if err != nil {
		return err
	}
	if err := writeTo(view, out); err != nil {
		return err
	}
	return out.Close()
}

func writeTo(from io.WriterTo, to io.Writer) error {
	_, err := from.WriteTo(to)
	return err
}

// Receive implements raftnode.Snapshots.
func (s *Snapshots) Receive(r io.Reader) (raftnode.SnapshotMeta, error) {
	info, err := s.Dir.Receive(r)
	if err != nil {
		return raftnode.SnapshotMeta{}, err
	}
	return parseMeta(info.Meta)
}

// Open implements raftnode.Snapshots.
func (s *Snapshots) Open(index uint64) (raftnode.SnapshotMeta, io.ReadCloser, error) {
	infos, err := s.List()
	if err != nil {
		return raftnode.SnapshotMeta{}, nil, err
	}
	i := slices.IndexFunc(infos, func(info snapshot.Info) bool { return index == 0 || info.Index == index })
	if i < 0 {
		return raftnode.SnapshotMeta{}, nil, fmt.Errorf("no snapshot of entry %d: %w", index, fs.ErrNotExist)
	}
	r, file, err := s.Dir.Open(infos[i])
	if err != nil {
		return raftnode.SnapshotMeta{}, nil, err
	}
	meta, err := parseMeta(r.Meta())
	if err != nil {
		return raftnode.SnapshotMeta{}, nil, errors.Join(err, file.Close())
	}
	return meta, struct {
		io.Reader
		io.Closer
	}{r, file}, nil
}

func parseMeta(m snapshot.Meta) (raftnode.SnapshotMeta, error) {
	conf := &raftpb.ConfState{}
	if err := proto.Unmarshal(m.ConfState, conf); err != nil {
		return raftnode.SnapshotMeta{}, fmt.Errorf("snapshot of entry %d: read its members: %w", m.Index, err)
	}
	return raftnode.SnapshotMeta{Index: m.Index, Term: m.Term, ConfState: conf}, nil
}
