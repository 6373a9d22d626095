package etcd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/wal"
)

// Recovery is disaster recovery after quorum loss, comparable to etcd's --force-new-cluster. It
// turns a stopped, surviving member into the only member of a new cluster, with all the data that
// it has. OpenRecovery inspects the member and Run makes the change.
//
// The entries at the end of the log are applied too, even if the member does not know that they are
// committed. Every acknowledged write that reached this member is therefore kept, and possibly some
// whose clients got no response. The new cluster has a new ID, so that returning members of the old
// cluster are rejected and two histories cannot mix.
type Recovery struct {
	cfg RecoveryConfig
	dir dataDir
	id  identity

	lock  io.Closer
	log   *wal.Log
	store *store.Store
	state *replica // the state after the log's last entry

	// The old cluster, this member, and the other members.
	Cluster uint64
	Member  membership.Member
	Others  []membership.Member
	// LastIndex and LastTerm identify the last entry in the member's log. Among several survivors,
	// the one with the highest term, and then the highest index, has every committed entry that any
	// of them has.
	LastIndex, LastTerm uint64
	Revision            kv.Revision
}

// RecoveryConfig identifies the member to recover.
type RecoveryConfig struct {
	FS      vfs.FS // nil: the operating system's
	DataDir string
	// PeerURLs are the recovered member's peer URLs. If nil, it keeps its old ones.
	PeerURLs []string
	// Skip advances the revision like Restore.Skip, because clients may have seen writes that this
	// member has not.
	Skip   kv.Revision
	Logger *slog.Logger
}

// Recovered is the result of a recovery.
type Recovered struct {
	Cluster, Member uint64
	Revision        kv.Revision
	Old             string // directory with the member's former state
}

// Suffixes of the directories that a recovery creates next to "member".
const (
	oldSuffix       = ".old-"      // + the old cluster's ID: the previous state
	recoveredSuffix = ".recovered" // the complete new state, before its final rename
	replicaSuffix   = ".replica"   // a temporary store
)

// OpenRecovery locks and reads the data directory of a stopped member.
func OpenRecovery(cfg RecoveryConfig) (*Recovery, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	r := &Recovery{cfg: cfg, dir: findDataDir(cfg.FS, cfg.DataDir)}
	if err := r.open(); err != nil {
		return nil, fmt.Errorf("recover %s: %w", cfg.DataDir, errors.Join(err, r.Close()))
	}
	return r, nil
}

func (r *Recovery) open() error {
	if _, err := r.cfg.FS.Stat(r.cfg.DataDir); err != nil { // lockDataDir would create it
		return err
	}
	var err error
	if r.lock, err = lockDataDir(r.cfg.FS, r.cfg.DataDir); err != nil {
		return fmt.Errorf("stop the member first: %w", err)
	}
	if err := r.dir.finishRecovery(); err != nil {
		return err
	}
	if r.id, err = r.dir.readIdentity(); errors.Is(err, fs.ErrNotExist) {
		return errors.New("this is not the data directory of a member")
	} else if err != nil {
		return err
	}
	if r.store, err = store.Open(store.Config{FS: r.cfg.FS, Dir: r.dir.store(), Logger: r.cfg.Logger}); err != nil {
		return err
	}
	var recovered *wal.Recovered
	if r.log, recovered, err = wal.Open(wal.Config{FS: r.cfg.FS, Dir: r.dir.wal(), Logger: r.cfg.Logger}); err != nil {
		return err
	}
	files, err := snapshot.OpenDir(snapshot.Config{FS: r.cfg.FS, Dir: r.dir.snapshots(), Logger: r.cfg.Logger})
	if err != nil {
		return err
	}
	m, err := newMachine(r.store)
	if err != nil {
		return err
	}
	storage := raftnode.Storage{Log: r.log, StateMachine: m, Snapshots: &Snapshots{Dir: files, Cluster: r.id.Cluster, Clock: systemClock{}}}
	core, err := storage.Recover(raftnode.Recovered{
		HardState: recovered.HardState, Entries: recovered.Entries, Start: recovered.Start, StartTerm: recovered.StartTerm,
	})
	if err != nil {
		return err
	}
	if core.Applied.Index == 0 {
		return errors.New("this member has never received the cluster's data")
	}
	r.LastIndex, r.LastTerm = core.Applied.Index, core.Applied.Term
	var rest []*raftpb.Entry
	for _, e := range core.Entries {
		if e.GetIndex() > core.Applied.Index {
			rest = append(rest, e)
			r.LastIndex, r.LastTerm = e.GetIndex(), e.GetTerm()
		}
	}
	if err := r.replay(&storage, rest); err != nil {
		return err
	}
	return r.describe()
}

// replay builds the state after the log's last entry in a temporary replica. The old store does not
// get these entries, because they may be overwritten if the old cluster comes back after all.
func (r *Recovery) replay(old *raftnode.Storage, rest []*raftpb.Entry) error {
	meta, view, err := old.View()
	if err != nil {
		return err
	}
	defer view.Close()
	if r.state, err = openReplica(r.cfg.FS, r.dir.path+replicaSuffix, meta, pipe(view)); err != nil {
		return err
	}
	_, err = r.state.follow(rest)
	r.Revision = r.state.Revision()
	return err
}

// describe looks up the member and its peers. If the member had been removed from its cluster, only
// its ID is known.
func (r *Recovery) describe() error {
	r.Cluster, r.Member.ID = r.id.Cluster, r.id.Member
	for _, m := range readMembers(r.state.Store).Members {
		if m.ID == r.id.Member {
			r.Member = m
		} else {
			r.Others = append(r.Others, m)
		}
	}
	if len(r.cfg.PeerURLs) == 0 {
		r.cfg.PeerURLs = r.Member.PeerURLs
	}
	var err error
	if r.cfg.PeerURLs, err = membership.ParseURLs(r.cfg.PeerURLs); err != nil {
		return fmt.Errorf("peer URLs of the recovered member: %w", err)
	}
	return nil
}

// Run creates the new cluster and closes the Recovery. The member's previous state is kept next to
// the new one. If Run is interrupted, either the old or the new member remains.
func (r *Recovery) Run() (Recovered, error) {
	result, err := r.run()
	if err := errors.Join(err, r.Close()); err != nil {
		return Recovered{}, fmt.Errorf("recover %s: %w", r.cfg.DataDir, err)
	}
	return result, nil
}

func (r *Recovery) run() (Recovered, error) {
	own := membership.Member{
		ID:         membership.NewID(r.cfg.PeerURLs, hexid.ID(r.id.Cluster).String(), time.Now()),
		PeerURLs:   r.cfg.PeerURLs,
		Attributes: r.Member.Attributes,
	}
	members := []membership.Member{own}
	next := seed{
		identity: identity{Member: own.ID, Cluster: membership.ClusterID(members)},
		members:  members,
		fill:     func(s *store.Store) error { return r.state.found(s, r.cfg.Skip) },
	}
	result := Recovered{
		Cluster: next.identity.Cluster, Member: own.ID, Revision: r.Revision + r.cfg.Skip,
		Old: r.dir.path + oldSuffix + hexid.ID(r.id.Cluster).String(),
	}
	err := r.dir.prepare(next, recoveredSuffix)
	if err := errors.Join(err, r.closeFiles()); err != nil {
		return Recovered{}, err
	}
	if err := r.cfg.FS.Rename(r.dir.path, result.Old); err != nil {
		return Recovered{}, fmt.Errorf("rename the old state: %w", err)
	}
	return result, r.dir.finishRecovery()
}

func (r *Recovery) closeFiles() error {
	var errs []error
	if r.state != nil {
		errs = append(errs, r.state.Close())
		r.state = nil
	}
	if r.log != nil {
		errs = append(errs, r.log.Close())
		r.log = nil
	}
	if r.store != nil {
		errs = append(errs, r.store.Close())
		r.store = nil
	}
	return errors.Join(errs...)
}

// Close releases the data directory.
func (r *Recovery) Close() error {
	err := r.closeFiles()
	if r.lock != nil {
		err = errors.Join(err, r.lock.Close())
		r.lock = nil
	}
	return err
}

// finishRecovery performs the last step of a recovery, the rename, including after a crash just
// before it. If the old state has not been moved aside yet, the new state is discarded.
func (d dataDir) finishRecovery() error {
	recovered := d.path + recoveredSuffix
	if _, err := d.fs.Stat(recovered); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if _, err := d.fs.Stat(d.path); err == nil {
		return d.fs.RemoveAll(recovered)
	}
	return d.rename(recovered, d.path)
}
