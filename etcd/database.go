package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/dbfile"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/store"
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
