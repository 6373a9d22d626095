package etcd

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/command"
)

// The methods in this file make a Member a backup.Source. A backup is restored through a History.

// history is the part of raftnode.Node that backups use; the methods are documented there.
type history interface {
	Entries(ctx context.Context, after, upTo, maxBytes uint64) ([]*raftpb.Entry, error)
	View(ctx context.Context) (raftnode.SnapshotMeta, raftnode.View, error)
	SaveSnapshot()
}

// maxTakenBytes bounds the entries that EntriesAfter returns, unless a single one is larger.
const maxTakenBytes = 16 << 20

// Leading reports whether this member is the leader.
func (m *Member) Leading() bool { return m.node.Status().Leader == m.id.Member }

// ArchiveName returns the name under which package backup stores this cluster. The first call
// generates the name. It changes by StartArchive, and when a new cluster is created from the data.
func (m *Member) ArchiveName(ctx context.Context) (string, error) {
	for {
		if name, ok := m.store.Record(recordArchive); ok {
			return string(name), nil
		}
		if err := m.StartArchive(ctx); err != nil {
			return "", err
		}
	}
}

// CurrentArchive is like ArchiveName, but generates none and needs no quorum.
func (m *Member) CurrentArchive() string {
	name, _ := m.store.Record(recordArchive)
	return string(name)
}

// BackupMounts returns what SetBackupMount has recorded, by directory. It outlasts a recovery.
func (m *Member) BackupMounts() map[string]string {
	mounts := map[string]string{}
	for name, mount := range m.store.Records(recordBackupMount) {
		mounts[strings.TrimPrefix(name, recordBackupMount)] = string(mount)
	}
	return mounts
}

// SetBackupMount replicates the mount point that a backup directory is on.
func (m *Member) SetBackupMount(ctx context.Context, dir, mount string) error {
	_, err := m.propose(ctx, command.Command{Records: map[string][]byte{recordBackupMount + dir: []byte(mount)}})
	return err
}

// StartArchive generates and replicates a new ArchiveName.
func (m *Member) StartArchive(ctx context.Context) error {
	unique := make([]byte, 4)
	rand.Read(unique) // never fails
	name := time.Now().UTC().Format("20060102T150405Z") + "-" + hex.EncodeToString(unique)
	_, err := m.propose(ctx, command.Command{Records: map[string][]byte{recordArchive: []byte(name)}})
	return err
}

// EntriesAfter returns the applied entries after index from the in-memory log. It also returns the
// revision after the last of them, or 0 if more applied entries follow. The error is
// raft.ErrCompacted if the next entry is no longer in memory.
func (m *Member) EntriesAfter(ctx context.Context, index uint64) ([]*raftpb.Entry, kv.Revision, error) {
	applied, revision := m.store.Position()
	if applied <= index {
		return nil, 0, nil
	}
	entries, err := m.history.Entries(ctx, index, applied, maxTakenBytes)
	if err != nil || len(entries) == 0 {
		return nil, 0, err
	}
	if entries[len(entries)-1].GetIndex() < applied {
		revision = 0
	}
	return m.Redact(entries), revision, nil
}

// Redact returns entries without the tokens of logins. No restore needs them, and they would give a
// reader of the backup access to the running cluster.
func (*Member) Redact(entries []*raftpb.Entry) []*raftpb.Entry {
	entries = slices.Clone(entries)
	for i, e := range entries {
		if e.GetType() == raftpb.EntryNormal && slices.ContainsFunc(raftnode.Commands(e.GetData()), auth.IsLogin) {
			entries[i] = proto.CloneOf(e)
			for _, c := range raftnode.Commands(entries[i].GetData()) {
				auth.Redact(c)
			}
		}
	}
	return entries
}

// View returns a point-in-time view of the state. The caller must close it.
func (m *Member) View(ctx context.Context) (snapshot.Meta, View, error) {
	at, view, err := m.history.View(ctx)
	if err != nil {
		return snapshot.Meta{}, nil, err
	}
	meta, err := (&Snapshots{Cluster: m.id.Cluster, Clock: m.cfg.Clock}).meta(at, view)
	if err != nil {
		return snapshot.Meta{}, nil, errors.Join(err, view.Close())
	}
	return meta, view, nil
}

// View is a point-in-time view of the state.
type View = interface {
	io.WriterTo
	io.Closer
}

// History is a snapshot and the log entries after it, as package backup stores them.
type History struct {
	Meta     snapshot.Meta
	Snapshot io.Reader // the snapshot's content; the caller closes its source
	Entries  iter.Seq2[[]*raftpb.Entry, error]
	Revision kv.Revision // the revision to stop at; 0 replays all entries
}

// replay fills a store with the state at a past revision (point-in-time recovery). It uses the
// directory scratch for a temporary store.
func (r Restore) replay(s *store.Store, scratch string) error {
	h := r.History
	meta, err := parseMeta(h.Meta)
	if err != nil {
		return err
	}
	state, err := openReplica(vfs.Default, scratch, meta, io.NopCloser(h.Snapshot))
	if err != nil {
		return err
	}
	defer state.Close()
	state.until = h.Revision
	for entries, err := range h.Entries {
		if err != nil {
			return err
		}
		more, err := state.follow(entries)
		if err != nil {
			return err
		}
		if !more {
			break
		}
	}
	if state.Revision() < h.Revision {
		return fmt.Errorf("the history ends at revision %d, before revision %d", state.Revision(), h.Revision)
	}
	return state.found(s, r.Skip)
}
