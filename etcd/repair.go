package etcd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/snapshot"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/wal"
)

// Everything on a member's disk has a checksum that is verified before use. Damage is repaired when
// the member starts:
//
//   - A damaged store is rebuilt from a snapshot and the log, which together contain all its data.
//   - A damaged snapshot is removed, and a new one is written.
//   - A damaged log cannot be repaired under the same member ID. The member's votes and
//     acknowledgements are lost, and a quorum may depend on them. So a replacement member, the
//     "heir", takes over with a new ID, the same addresses and the same directory. It joins like
//     any new member, receives all data from the others, and then requests promotion if its
//     predecessor was a voter.
//
// Every step is safe to repeat, so a crash during a repair only delays it.

// maxRepairs bounds the repairs in one start: the store, each snapshot and the log.
const maxRepairs = 8

// repair repairs the damage that cause describes, so that the member can be opened again. It
// returns cause if there is no repair for it.
func (m *Member) repair(ctx context.Context, cause error, known relatives) error {
	var damaged *snapshot.CorruptError
	var log *wal.CorruptError
	switch {
	case errors.As(cause, &damaged) && damaged.File != "":
		m.cfg.Logger.Error("a snapshot is damaged: tries the one before it", "file", damaged.File, "err", cause)
		return m.dir.putAside(damaged.File)
	case errors.Is(cause, store.ErrDamaged):
		m.cfg.Logger.Error("the store is damaged: builds it anew from the newest snapshot and the log", "err", cause)
		return m.dir.putAside(m.dir.store())
	case errors.As(cause, &log), errors.Is(cause, raftnode.ErrLost), errors.Is(cause, errDistrusted), errors.Is(cause, errNoIdentity):
		m.cfg.Logger.Error("the data is damaged: a new member takes this one's place and gets everything from the others", "err", cause)
		heir, err := m.findHeir(ctx, known)
		if err != nil {
			return fmt.Errorf("%w; %w", cause, err)
		}
		if err := m.dir.replace(seed{identity: heir}); err != nil {
			return err
		}
		m.cfg.Logger.Info("begins anew", "member", hexid.ID(heir.Member), "instead of", hexid.ID(m.id.Member), "damaged data", m.dir.path+damagedSuffix)
		m.id = heir
		return nil
	default:
		return cause
	}
}

// errNobodyElse tells the operator what to do when no peer is known.
var errNobodyElse = errors.New(`this member knows no other one that has the data: if there is one, start this one with --join and its peer URL; ` +
	`else move the data directory away and restore a backup with "xebec snapshot restore"`)

// findHeir asks the peers to admit a replacement for this member, and retries until one does or ctx
// is done.
func (m *Member) findHeir(ctx context.Context, known relatives) (identity, error) {
	if len(known.urls) == 0 {
		return identity{}, errNobodyElse
	}
	cfg := m.cfg
	cfg.JoinURLs = known.urls
	heir, err := findCluster(ctx, &cfg)
	if err == nil && m.id.Cluster != 0 && heir.Cluster != m.id.Cluster {
		err = fmt.Errorf("the members at %v belong to another cluster", known.urls)
	}
	heir.Heir = known.voted
	return heir, err
}

// relatives is what a damaged member still knows about its cluster.
type relatives struct {
	urls  []string // current or former peer URLs of the other members
	voted bool     // the damaged member was a voter, or was due to become one
}

// relatives collects the known peers from the configuration and from every readable part of the
// data directory.
func (m *Member) relatives() relatives {
	known := relatives{voted: true}
	add := func(members []membership.Member) {
		for _, other := range members {
			for _, url := range other.PeerURLs {
				if !slices.Contains(m.cfg.PeerURLs, url) && !slices.Contains(known.urls, url) {
					known.urls = append(known.urls, url)
				}
			}
		}
	}
	if m.store != nil {
		members := m.Members()
		add(members.Members)
		if own := members.Find(m.id.Member); own != nil {
			known.voted = !own.Learner || m.id.Heir
		}
	}
	add(m.id.Members)
	add([]membership.Member{{PeerURLs: m.cfg.JoinURLs}})
	if first, err := membership.ParseInitialCluster(m.cfg.InitialCluster, m.cfg.ClusterToken); err == nil {
		add(first)
	}
	return known
}

// relativesOnDisk is like relatives, for a member that has lost its identity and so cannot be
// opened. Its store may still list the peers.
func (m *Member) relativesOnDisk() relatives {
	if exists(m.cfg.FS, m.dir.store()) {
		state, err := store.Open(store.Config{FS: m.cfg.FS, Dir: m.dir.store(), Logger: m.cfg.Logger})
		if err == nil {
			m.store = state
			defer func() {
				m.store = nil
				if err := state.Close(); err != nil {
					m.cfg.Logger.Warn("the store could not be closed", "err", err)
				}
			}()
		}
	}
	return m.relatives()
}

// inherit requests promotion until this member is a voter, if it replaces one.
func (m *Member) inherit(ctx context.Context) error {
	if !m.id.Heir {
		return nil
	}
	for wait.For(ctx, m.cfg.TickInterval*time.Duration(m.cfg.HeartbeatTicks)) {
		members := m.Members()
		own := members.Find(m.id.Member)
		if own == nil {
			continue // the state has not arrived yet
		}
		if !own.Learner {
			return nil
		}
		if _, err := m.PromoteMember(ctx, m.id.Member); err != nil {
			m.cfg.Logger.Debug("does not vote yet", "member", hexid.ID(m.id.Member), "err", err)
		}
	}
	return nil
}

// confirmNew verifies that a founding member with a fresh data directory really is new. The
// directory may have been wiped, or the wrong volume mounted. The member would then have lost votes
// and entries that a quorum may depend on, and its peers would know that it has run before.
//
// It waits for responses from only as many peers as an election needs, so a new cluster starts no
// later than it would without the check.
func (m *Member) confirmNew(ctx context.Context) error {
	if m.node.Status().Term > 1 || len(m.id.Members) > 0 {
		return nil // it has participated before, or it joined an existing cluster
	}
	members := m.Members()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: httpTLS(m.cfg.PeerClientTLS)}, Timeout: m.cfg.electionTimeout()}
	defer client.CloseIdleConnections()
	answered := map[uint64]bool{}
	told := time.Now()
	for {
		for _, other := range members.Members {
			if other.ID == m.id.Member || answered[other.ID] {
				continue
			}
			for _, url := range other.PeerURLs {
				known, err := askMembers(ctx, client, http.MethodGet, url, membership.Member{PeerURLs: m.cfg.PeerURLs})
				if errors.Is(err, errNotListed) && known.Cluster == m.id.Cluster {
					known.Member, err = m.id.Member, nil // its peer URLs may have changed
				}
				if all := (membership.List{Members: known.Members}); err == nil && known.Cluster == m.id.Cluster && all.Find(m.id.Member) == nil {
					// This founding member was removed by an operator or the autopilot, and must
					// not rejoin on its own.
					return fmt.Errorf("%w; to let it join anew, empty its data directory and start it with --join %s", raftnode.ErrRemoved, url)
				}
				if err != nil {
					if now := time.Now(); now.Sub(told) >= tellWaiting {
						told = now
						m.cfg.Logger.Info("waits for the other first members", "url", url, "err", err)
					}
					continue
				}
				answered[other.ID] = true
				if known.Cluster == m.id.Cluster && known.wasHere() {
					return fmt.Errorf("%w: the data directory is new, but member %x is not", raftnode.ErrLost, m.id.Member)
				}
				break
			}
		}
		if len(answered) >= len(members.Members)/2 || !wait.For(ctx, m.cfg.TickInterval) {
			return nil
		}
	}
}

// tellWaiting is how often a founding member logs that it is waiting for its peers.
const tellWaiting = 10 * time.Second

// checkSnapshots verifies the snapshot files once after startup, because damage would otherwise go
// unnoticed until they are needed. If one is damaged, a new snapshot is written at once.
func (m *Member) checkSnapshots(ctx context.Context) error {
	damaged, err := m.snapshots.RemoveDamaged(ctx)
	for _, err := range damaged {
		m.cfg.Logger.Error("removed a damaged snapshot and makes a new one", "err", err)
	}
	if err != nil && ctx.Err() == nil {
		m.cfg.Logger.Warn("the snapshots could not be checked", "err", err)
	}
	if len(damaged) > 0 {
		m.history.SaveSnapshot()
	}
	return nil
}

// errDistrusted means that an earlier run of the member marked its data as corrupt.
var errDistrusted = errors.New("the data was found to be wrong")

// distrust marks the store or the whole directory as corrupt, if the error that stopped the member
// calls for it. The next start then repairs it.
func (d dataDir) distrust(reason error) error {
	var path string
	switch {
	case errors.Is(reason, raftnode.ErrLost), errors.Is(reason, ErrDiverged):
		path = d.path
	case errors.Is(reason, store.ErrDamaged):
		path = d.store()
	default:
		return nil
	}
	file, err := d.fs.Create(d.fs.PathJoin(path, distrusted), vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("distrust %s: %w", path, err)
	}
	_, err = io.WriteString(file, reason.Error()+"\n")
	return errors.Join(err, file.Sync(), file.Close(), disk.SyncDir(d.fs, path))
}

// checkTrust returns an error with the recorded reason if distrust has marked this path.
func (d dataDir) checkTrust(path string, damage error) error {
	file, err := d.fs.Open(d.fs.PathJoin(path, distrusted))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	reason, err := io.ReadAll(file)
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	return fmt.Errorf("%w: %s", damage, bytes.TrimSpace(reason))
}

// putAside renames a damaged file or directory instead of deleting it, because it may hold the last
// copy of some data. A damaged store is deleted once the member has opened successfully.
func (d dataDir) putAside(path string) error {
	if err := d.fs.RemoveAll(path + damagedSuffix); err != nil {
		return fmt.Errorf("put %s aside: %w", path, err)
	}
	if err := d.fs.Rename(path, path+damagedSuffix); err != nil {
		return fmt.Errorf("put %s aside: %w", path, err)
	}
	return disk.SyncDir(d.fs, d.fs.PathDir(path))
}

// damagedSuffix marks what putAside has renamed.
const damagedSuffix = ".damaged"

// replace swaps in the directory of a replacement member, and keeps the old one under another name.
// A crash leaves the old directory, the new one, or a final rename that openDataDir completes.
func (d dataDir) replace(s seed) error {
	if err := d.prepare(s, recoveredSuffix); err != nil {
		return err
	}
	if _, err := d.fs.Stat(d.path); err == nil {
		if err := d.putAside(d.path); err != nil {
			return err
		}
	}
	return d.finishRecovery()
}
