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
	"github.com/xebec-io/xebec/etcd/internal/datadir"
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
	dir datadir.Dir
	id  datadir.Identity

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

// oldSuffix and the old cluster's ID name the directory that keeps the state before a recovery.
const oldSuffix = ".old-"

// OpenRecovery locks and reads the data directory of a stopped member.
func OpenRecovery(cfg RecoveryConfig) (*Recovery, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	r := &Recovery{cfg: cfg, dir: datadir.Find(cfg.FS, cfg.DataDir)}
	if err := r.open(); err != nil {
		return nil, fmt.Errorf("recover %s: %w", cfg.DataDir, errors.Join(err, r.Close()))
	}
	return r, nil
}

func (r *Recovery) open() error {
	if _, err := r.cfg.FS.Stat(r.cfg.DataDir); err != nil { // datadir.Lock would create it
		return err
	}
	var err error
	if r.lock, err = datadir.Lock(r.cfg.FS, r.cfg.DataDir); err != nil {
		return fmt.Errorf("stop the member first: %w", err)
	}
	if err := r.dir.FinishReplace(); err != nil {
		return err
	}
	if r.id, err = r.dir.ReadIdentity(); errors.Is(err, fs.ErrNotExist) {
		return errors.New("this is not the data directory of a member")
	} else if err != nil {
		return err
	}
	if r.store, err = store.Open(store.Config{FS: r.cfg.FS, Dir: r.dir.Store(), Logger: r.cfg.Logger}); err != nil {
		return err
	}
	var recovered *wal.Recovered
	if r.log, recovered, err = wal.Open(wal.Config{FS: r.cfg.FS, Dir: r.dir.WAL(), Logger: r.cfg.Logger}); err != nil {
		return err
	}
	files, err := snapshot.OpenDir(snapshot.Config{FS: r.cfg.FS, Dir: r.dir.Snapshots(), Logger: r.cfg.Logger})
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
	if r.state, err = openReplica(r.cfg.FS, r.dir.Replica(), meta, pipe(view)); err != nil {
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
	next := seed{members: []membership.Member{own}, fill: func(s *store.Store) error { return r.state.found(s, r.cfg.Skip) }}
	id := next.identity(own.ID)
	result := Recovered{
		Cluster: id.Cluster, Member: own.ID, Revision: r.Revision + r.cfg.Skip,
		Old: r.dir.Path + oldSuffix + hexid.ID(r.id.Cluster).String(),
	}
	err := r.dir.Stage(id, next.write)
	if err := errors.Join(err, r.closeFiles()); err != nil {
		return Recovered{}, err
	}
	if err := r.cfg.FS.Rename(r.dir.Path, result.Old); err != nil {
		return Recovered{}, fmt.Errorf("rename the old state: %w", err)
	}
	return result, r.dir.FinishReplace()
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
