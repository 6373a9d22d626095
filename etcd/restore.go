package etcd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/dbfile"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/lease"
)

// Restore describes an `xebec snapshot restore`, which creates the initial data directory for a
// member of a new cluster. Every member of that cluster must be restored from the same file.
type Restore struct {
	Path           string   // the snapshot file
	History        *History // instead of Path: a snapshot and archived log entries
	Name           string
	DataDir        string // may exist and hold other files, but no member
	InitialCluster string
	ClusterToken   string
	PeerURLs       []string
	// Skip advances the revision by this amount and marks all earlier revisions as compacted.
	// Watchers of the old cluster may have seen revisions beyond the snapshot, and this makes them
	// start over instead of missing changes.
	Skip kv.Revision
	// SkipHashCheck ignores the SHA-256 at the end of the snapshot file.
	SkipHashCheck bool
}

// Run creates the data directory and returns the new cluster's initial revision. If it fails, it
// removes only what it has created.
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
	err = withVacantDataDir(r.DataDir, func(dir dataDir) error {
		return dir.create(seed{
			identity: identity{Member: own, Cluster: membership.ClusterID(members)},
			members:  members,
			fill: func(s *store.Store) (err error) {
				if r.History != nil {
					err = r.replay(s, dir.path+replicaSuffix)
				} else {
					err = r.fill(s)
				}
				revision = s.Revision()
				return err
			},
		})
	})
	if err != nil {
		return 0, fmt.Errorf("restore: %w", err)
	}
	return revision, nil
}

// withVacantDataDir locks a data directory that has no member yet and calls create.
func withVacantDataDir(path string, create func(dataDir) error) (err error) {
	lockFile := filepath.Join(path, "lock")
	hadDir, hadLock := exists(vfs.Default, path), exists(vfs.Default, lockFile)
	lock, err := lockDataDir(vfs.Default, path)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil && !hadLock {
			err = errors.Join(err, os.Remove(lockFile))
		}
		if err != nil && !hadDir {
			err = errors.Join(err, os.Remove(path))
		}
		err = errors.Join(err, lock.Close())
	}()
	dir, err := prepareDataDir(vfs.Default, path)
	if err != nil {
		return err
	}
	if dir.hasData() || exists(dir.fs, dir.path+recoveredSuffix) {
		return fmt.Errorf("the data directory %s already has a member's data: move it away or choose another directory", path)
	}
	if err := create(dir); err != nil {
		return errors.Join(err, os.RemoveAll(dir.path+unfinished))
	}
	return errors.Join(chownToParent(lockFile), chownToParent(dir.path))
}

// chownToParent gives a file or a tree to the owner of the directory that contains it, if the
// process runs as root. A restore is often run with sudo, into a directory that belongs to the
// service's user, who must be able to use the result.
func chownToParent(path string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	parent, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer parent.Close()
	info, err := parent.Stat(".")
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}
	return fs.WalkDir(parent.FS(), filepath.Base(path), func(name string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return parent.Lchown(name, int(owner.Uid), int(owner.Gid))
	})
}

// fill imports the snapshot, which is an etcd database file, into a store.
func (r Restore) fill(s *store.Store) error {
	open := dbfile.Open
	if r.SkipHashCheck {
		open = dbfile.OpenIgnoringHash
	}
	file, err := open(r.Path)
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
