package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/xebec-io/xebec/etcd/internal/datadir"
	"github.com/xebec-io/xebec/etcd/membership"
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
func (m *Member) repair(ctx context.Context, cause error, known knownPeers) error {
	var damaged *snapshot.CorruptError
	var log *wal.CorruptError
	switch {
	case errors.As(cause, &damaged) && damaged.File != "":
		m.cfg.Logger.Error("store: a snapshot is damaged; falling back to the previous one", "file", damaged.File, "err", cause)
		return m.dir.Quarantine(damaged.File)
	case errors.Is(cause, store.ErrDamaged):
		m.cfg.Logger.Error("store: the store is damaged; rebuilding it from the newest snapshot and the log", "err", cause)
		return m.dir.Quarantine(m.dir.Store())
	case errors.As(cause, &log), errors.Is(cause, raftnode.ErrLost), errors.Is(cause, errMarkedCorrupt), errors.Is(cause, datadir.ErrNoIdentity):
		m.cfg.Logger.Error("store: the data is damaged; rejoining the cluster under a new member ID", "err", cause)
		heir, err := m.joinAsReplacement(ctx, known)
		if err != nil {
			return fmt.Errorf("%w; %w", cause, err)
		}
		if err := m.dir.Replace(heir); err != nil {
			return err
		}
		m.cfg.Logger.Info("store: rejoined under a new member ID", "member", hexid.ID(heir.Member), "replaces", hexid.ID(m.id.Member), "damaged", m.dir.Path+datadir.DamagedSuffix)
		m.id = heir
		return nil
	default:
		return cause
	}
}

// errNoPeers tells the operator what to do when no peer is known.
var errNoPeers = errors.New(`no other member is known: if there is one, start this member with --join and its peer URL; ` +
	`otherwise move the data directory away and restore a backup with "xebec snapshot restore"`)

// joinAsReplacement asks the peers to admit a replacement for this member, and retries until one
// does or ctx is done.
func (m *Member) joinAsReplacement(ctx context.Context, known knownPeers) (datadir.Identity, error) {
	cfg := m.cfg
	if cfg.JoinURLs = cfg.dialURLs(cfg.othersOf(ctx, known.urls)); len(cfg.JoinURLs) == 0 {
		return datadir.Identity{}, errNoPeers
	}
	heir, err := findCluster(ctx, &cfg)
	if err == nil && m.id.Cluster != 0 && heir.Cluster != m.id.Cluster {
		err = fmt.Errorf("the members at %v belong to %w", known.urls, ErrOtherCluster)
	}
	heir.Heir = known.voted
	return heir, err
}

// knownPeers is what a damaged member still knows about its cluster.
type knownPeers struct {
	urls  []string // current or former peer URLs of the members
	voted bool     // the damaged member was a voter, or was due to become one
}

// knownPeers collects the known peers from the configuration and from every readable part of the
// data directory.
func (m *Member) knownPeers() knownPeers {
	known := knownPeers{voted: true}
	add := func(members []membership.Member) {
		for _, other := range members {
			for _, url := range other.PeerURLs {
				if !slices.Contains(known.urls, url) {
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

// knownPeersOnDisk is like knownPeers, for a member that has lost its identity and so cannot be
// opened. Its store may still list the peers.
func (m *Member) knownPeersOnDisk() knownPeers {
	if datadir.Exists(m.cfg.FS, m.dir.Store()) {
		state, err := store.Open(store.Config{FS: m.cfg.FS, Dir: m.dir.Store(), Logger: m.cfg.Logger})
		if err == nil {
			m.store = state
			defer func() {
				m.store = nil
				if err := state.Close(); err != nil {
					m.cfg.Logger.Warn("store: closing the store failed", "err", err)
				}
			}()
		}
	}
	return m.knownPeers()
}

// regainVote requests promotion until this member is a voter, if it replaces one.
func (m *Member) regainVote(ctx context.Context) error {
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
			m.limitedLog.Warn("", "store: waiting to be promoted to voter", "member", hexid.ID(m.id.Member), "err", err)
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
	responded := map[uint64]bool{}
	began := time.Now()
	for {
		for _, other := range members.Members {
			for _, url := range other.PeerURLs {
				if other.ID == m.id.Member || responded[other.ID] {
					break
				}
				view, err := m.viewOf(ctx, url)
				if err != nil {
					if time.Since(began) > m.cfg.electionTimeout() && ctx.Err() == nil {
						m.limitedLog.Warn(url, "store: waiting for the other founding members", "url", url, "err", err)
					}
					continue
				}
				if all := (membership.List{Members: view.Members}); all.Find(m.id.Member) == nil {
					// This founding member was removed by an operator or the autopilot, and must
					// not rejoin on its own.
					return fmt.Errorf("%w; to let it rejoin, empty its data directory and start it with --join %s", raftnode.ErrRemoved, url)
				}
				if view.HasRunBefore() {
					return fmt.Errorf("%w: the data directory is new, but member %x is not", raftnode.ErrLost, m.id.Member)
				}
				responded[other.ID] = true
			}
		}
		if len(responded) >= len(members.Members)/2 || !wait.For(ctx, m.cfg.TickInterval) {
			return nil
		}
	}
}

// viewOf returns this member's identity with the member list of the peer at url.
func (m *Member) viewOf(ctx context.Context, url string) (datadir.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.electionTimeout())
	defer cancel()
	view, err := requestMembers(ctx, &m.cfg, url, nil)
	if err == nil && view.Cluster != m.id.Cluster {
		err = fmt.Errorf("it belongs to cluster %x, not %x: all founding members need the same --initial-cluster and --initial-cluster-token",
			view.Cluster, m.id.Cluster)
	}
	view.Member = m.id.Member
	return view, err
}

// checkSnapshots verifies the snapshot files once after startup, because damage would otherwise go
// unnoticed until they are needed. If one is damaged, a new snapshot is written at once.
func (m *Member) checkSnapshots(ctx context.Context) error {
	damaged, err := m.snapshots.RemoveDamaged(ctx)
	for _, err := range damaged {
		m.cfg.Logger.Error("store: removed a damaged snapshot; writing a new one", "err", err)
	}
	if err != nil && ctx.Err() == nil {
		m.cfg.Logger.Warn("store: verifying the snapshots failed", "err", err)
	}
	if len(damaged) > 0 {
		m.history.SaveSnapshot()
	}
	return nil
}

// errMarkedCorrupt means that an earlier run of the member marked its data as corrupt.
var errMarkedCorrupt = errors.New("the data was marked as corrupt")

// markCorrupt marks the store or the whole directory as corrupt, if the error that stopped the
// member calls for it. The next start then repairs it.
func (m *Member) markCorrupt(reason error) error {
	switch {
	case errors.Is(reason, raftnode.ErrLost), errors.Is(reason, ErrDiverged):
		return m.dir.MarkCorrupt(m.dir.Path, reason)
	case errors.Is(reason, store.ErrDamaged):
		return m.dir.MarkCorrupt(m.dir.Store(), reason)
	}
	return nil
}
