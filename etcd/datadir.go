package etcd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/internal/datadir"
	"github.com/xebec-io/xebec/etcd/internal/follow"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/wal"
)

// openDataDir returns the member's directory and identity, and initializes them on the first start.
func openDataDir(ctx context.Context, cfg *Config) (datadir.Dir, datadir.Identity, error) {
	dir, err := datadir.Prepare(cfg.FS, cfg.DataDir)
	if err != nil {
		return dir, datadir.Identity{}, err
	}
	if err := dir.FinishReplace(); err != nil {
		return dir, datadir.Identity{}, err
	}
	id, err := dir.ReadIdentity()
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return dir, id, err
	}
	if db := dir.EtcdDatabase(); datadir.Exists(cfg.FS, db) {
		return dir, id, fmt.Errorf("%s belongs to an etcd: save it with `etcdctl snapshot save`, and import that file into another directory "+
			"with `xebec snapshot restore`. That command also reads %s, which lacks the last writes unless etcd stopped cleanly", cfg.DataDir, db)
	}
	// The directory is renamed into place only when complete, so this is not an interrupted
	// initialization.
	if dir.HasData() {
		return dir, id, fmt.Errorf("%w: %s is missing", datadir.ErrNoIdentity, dir.IdentityFile())
	}
	if marker := dir.RestoreMarker(); datadir.Exists(cfg.FS, marker) {
		return dir, id, fmt.Errorf("a restore into %s was interrupted: repeat it, or delete %s to start without its data", cfg.DataDir, marker)
	}
	var fill func(datadir.Dir) error
	if cfg.Join || len(cfg.JoinURLs) > 0 {
		id, err = findCluster(ctx, cfg)
	} else {
		s := seed{follows: cfg.Follow != nil}
		s.members, id.Member, err = cfg.first(ctx)
		id, fill = s.identity(id.Member), s.write
	}
	if err == nil && id.HasRunBefore() {
		err = fmt.Errorf("%w: %s is empty, but the other members have seen this one run", datadir.ErrNoIdentity, cfg.DataDir)
	}
	if err != nil {
		return dir, datadir.Identity{}, err
	}
	return dir, id, dir.Create(id, fill)
}

// ClusterOf returns the cluster ID stored in a data directory, or 0 if the directory has no member
// yet.
func ClusterOf(path string) (uint64, error) { return datadir.Find(vfs.Default, path).Cluster() }

// seed is the initial state of a new cluster.
type seed struct {
	members []membership.Member // the founding members
	follows bool                // see Config.Follow
	// fill, if not nil, loads data into the new cluster's store. The store has applied no entry
	// when fill is called, and one when it returns.
	fill func(*store.Store) error
}

// identity returns the identity of the founding member with the given ID.
func (s seed) identity(member uint64) datadir.Identity {
	return datadir.Identity{Member: member, Cluster: membership.ClusterID(s.members)}
}

// firstEntry is the index of a new cluster's initial state. It is not 0, so that no follower can
// replicate the log without first receiving that state.
const firstEntry = 1

// write creates the store, the first snapshot, and a log that starts after it.
func (s seed) write(d datadir.Dir) (err error) {
	cluster := membership.ClusterID(s.members)
	state, err := store.Open(store.Config{FS: d.FS, Dir: d.Store()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	if s.fill != nil {
		if err := s.fill(state); err != nil {
			return err
		}
	}
	conf := &raftpb.ConfState{}
	for _, m := range s.members {
		conf.Voters = append(conf.Voters, m.ID)
	}
	records, err := firstRecords(cluster, s.members, conf)
	if err != nil {
		return err
	}
	if s.fill != nil {
		records[recordEpoch] = fmt.Appendf(nil, "%d", state.Revision())
	}
	if s.follows {
		maps.Copy(records, follow.FirstRecords())
	}
	// Imported state contains the records of the old cluster's members. Delete those, but keep the
	// users, the roles and the mounts of backups.
	for name := range state.Records("") {
		if _, kept := records[name]; !kept && !strings.HasPrefix(name, auth.Records) && !strings.HasPrefix(name, recordBackupMount) {
			records[name] = nil
		}
	}
	if err := state.SetRecords(state.Applied()+firstEntry, records); err != nil {
		return err
	}
	confBytes, err := proto.Marshal(conf)
	if err != nil {
		return err
	}
	view, err := state.Snapshot()
	if err != nil {
		return err
	}
	defer view.Close()
	snapshots, err := snapshot.OpenDir(snapshot.Config{FS: d.FS, Dir: d.Snapshots()})
	if err != nil {
		return err
	}
	meta := snapshot.Meta{
		Index: view.Index(), Term: 1, Revision: int64(view.Revision()), ConfState: confBytes,
		ClusterID: cluster, Time: time.Now(),
	}
	if _, err := snapshots.Create(meta, func(w io.Writer) error { return writeTo(view, w) }); err != nil {
		return err
	}
	log, _, err := wal.Open(wal.Config{FS: d.FS, Dir: d.WAL()})
	if err != nil {
		return err
	}
	return errors.Join(log.Reset(meta.Index, meta.Term), log.Close())
}
