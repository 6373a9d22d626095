package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/dbfile"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/lease"
)

// Export is the state at one revision in etcd's database file format. The file is generated as it
// is written, and is not stored. An Export must be closed.
type Export struct {
	*dbfile.Database
	Revision kv.Revision
	view     *store.Export
}

// Close releases the view of the store.
func (e *Export) Close() error { return e.view.Close() }

// ExportDatabase returns the member's current state as an etcd database file. Writing it fails once
// ctx is done.
func (m *Member) ExportDatabase(ctx context.Context) (*Export, error) {
	view, err := m.store.Export()
	if err != nil {
		return nil, err
	}
	e := &Export{Revision: view.Revision(), view: view}
	meta, err := m.describe(view)
	if err == nil {
		e.Database, err = dbfile.New(meta, exported(ctx, view.Outline()), exported(ctx, view.History()))
	}
	if err != nil {
		return nil, fmt.Errorf("export database: %w", errors.Join(err, view.Close()))
	}
	return e, nil
}

func (m *Member) describe(view *store.Export) (dbfile.Meta, error) {
	conf, err := json.Marshal((&machine{Store: m.store}).ConfState())
	if err != nil {
		return dbfile.Meta{}, err
	}
	meta := dbfile.Meta{
		Index: view.Index(), Term: m.node.Status().Term, CompactRevision: view.CompactRevision(),
		ConfState: conf, Members: map[uint64][]byte{},
	}
	for _, member := range m.Members().Members {
		if meta.Members[member.ID], err = json.Marshal(member); err != nil {
			return dbfile.Meta{}, err
		}
	}
	users, err := m.access.now().Messages()
	if err != nil {
		return dbfile.Meta{}, err
	}
	meta.Auth = dbfile.Auth(users)
	leases, err := view.Leases()
	if err != nil {
		return dbfile.Meta{}, err
	}
	for _, l := range leases {
		meta.Leases = append(meta.Leases, dbfile.Lease{ID: l.ID, TTL: l.TTL, Remaining: l.Remaining})
	}
	return meta, nil
}

// exported converts a history for package dbfile, and stops with an error when ctx is done.
func exported(ctx context.Context, history iter.Seq2[store.Change, error]) iter.Seq2[dbfile.Change, error] {
	return func(yield func(dbfile.Change, error) bool) {
		for c, err := range history {
			if err == nil {
				err = ctx.Err()
			}
			if !yield(dbfile.Change(c), err) || err != nil {
				return
			}
		}
	}
}

// Restore describes an `xebec snapshot restore`, which creates the initial data directory for a
// member of a new cluster. Every member of that cluster must be restored from the same file.
type Restore struct {
	Path           string   // the snapshot file
	History        *History // instead of Path: a snapshot and archived log entries
	Name           string
	DataDir        string // must not exist
	InitialCluster string
	ClusterToken   string
	PeerURLs       []string
	// Skip advances the revision by this amount and marks all earlier revisions as compacted.
	// Watchers of the old cluster may have seen revisions beyond the snapshot, and this makes them
	// start over instead of missing changes.
	Skip kv.Revision
}

// Run creates the data directory and returns the new cluster's initial revision.
func (r Restore) Run() (revision kv.Revision, err error) {
	cfg := Config{Name: r.Name, InitialCluster: r.InitialCluster, ClusterToken: r.ClusterToken}
	if cfg.ClusterToken == "" {
		cfg.ClusterToken = defaultClusterToken
	}
	if cfg.PeerURLs, err = membership.ParseURLs(r.PeerURLs); err != nil {
		return 0, fmt.Errorf("restore: peer URLs: %w", err)
	}
	members, own, err := cfg.first(context.Background())
	if err != nil {
		return 0, fmt.Errorf("restore: %w", err)
	}
	if _, err := os.Stat(r.DataDir); !errors.Is(err, os.ErrNotExist) {
		return 0, fmt.Errorf("restore: the data directory %s exists already", r.DataDir)
	}
	lock, err := lockDataDir(vfs.Default, r.DataDir)
	if err != nil {
		return 0, fmt.Errorf("restore: %w", err)
	}
	dir := dataDir{fs: vfs.Default, path: filepath.Join(r.DataDir, "member")}
	fill := r.fill
	if r.History != nil {
		fill = r.replay
	}
	err = dir.create(seed{
		identity: identity{Member: own, Cluster: membership.ClusterID(members)},
		members:  members,
		fill: func(s *store.Store) error {
			err := fill(s)
			revision = s.Revision()
			return err
		},
	})
	if err := errors.Join(err, lock.Close()); err != nil {
		return 0, fmt.Errorf("restore: %w", errors.Join(err, os.RemoveAll(r.DataDir)))
	}
	return revision, nil
}

// fill imports the snapshot, which is an etcd database file, into a store.
func (r Restore) fill(s *store.Store) error {
	file, err := dbfile.Open(r.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	meta, err := file.Meta()
	if err != nil {
		return err
	}
	state := store.Import{Changes: imported(file.Changes()), CompactRevision: meta.CompactRevision, Skip: r.Skip}
	for _, l := range meta.Leases {
		state.Leases = append(state.Leases, lease.Lease{ID: l.ID, TTL: l.TTL, Remaining: l.Remaining})
	}
	users, err := auth.RecordsOf(auth.Messages(meta.Auth))
	if err != nil {
		return err
	}
	return begin(s, &state, users)
}

func imported(changes iter.Seq2[dbfile.Change, error]) iter.Seq2[store.Change, error] {
	return func(yield func(store.Change, error) bool) {
		for c, err := range changes {
			if !yield(store.Change(c), err) {
				return
			}
		}
	}
}

// SnapshotStatus describes a snapshot file, which is either an etcd database file or a snapshot
// from a member's data directory.
func SnapshotStatus(path string) (dbfile.Summary, error) {
	if info, err := snapshot.Verify(vfs.Default, path); err == nil {
		return dbfile.Summary{Hash: uint32(info.Hash), Revision: kv.Revision(info.Revision), Bytes: info.Bytes, Keys: -1, Version: "xebec"}, nil
	}
	file, err := dbfile.Open(path)
	if err != nil {
		return dbfile.Summary{}, err
	}
	defer file.Close()
	return file.Summary()
}
