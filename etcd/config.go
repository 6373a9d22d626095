package etcd

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/raftnode"
)

// Errors that callers can test for, in addition to those of api/kv and package membership.
var (
	// ErrRequestTooLarge means that the request exceeds Config.MaxRequestBytes. It had no effect.
	ErrRequestTooLarge = errors.New("request is too large")
	// ErrLeaseTTLTooLarge means that the requested TTL exceeds etcd's maximum.
	ErrLeaseTTLTooLarge = errors.New("lease TTL is too large")
	// ErrNoSpace means that a member is out of space. Deletes and compaction still work.
	ErrNoSpace = kv.ErrNoSpace
	// ErrCorrupt means that a CORRUPT alarm is active. Reads still work.
	ErrCorrupt = errors.New("the cluster has corrupt data")
	// ErrNotLeader means that the operation requires this member to be the leader.
	ErrNotLeader = raftnode.ErrNotLeader
	// ErrBadTransferee means that the target of a leadership transfer is not a voting member.
	ErrBadTransferee = errors.New("the target of the leadership transfer is not a voter")
	// ErrDiverged means that this member's data differs from that of the majority. The member
	// stops, so that the data is not served.
	ErrDiverged = errors.New("this member's data differs from that of the other members")
)

// Config configures a Member.
type Config struct {
	Name    string // unique in the cluster
	DataDir string // created if it does not exist
	FS      vfs.FS // nil: the operating system's

	// Bootstrap settings. Once the data directory is initialized, they are used only to find peers
	// during a repair.
	InitialCluster string // the founding members, as in etcd's flag: "name=peerURL,..."
	ClusterToken   string // distinguishes clusters that have the same URLs
	Join           bool   // join a cluster that already lists this member, instead of founding one
	// JoinURLs are peer URLs of members of an existing cluster, which this member asks to add it.
	// If set, they take precedence over InitialCluster and Join.
	JoinURLs []string
	// Follow, if set, is how to reach another store. A cluster that is founded with it copies that
	// store, and is read-only until it is promoted. It needs the operating system's files.
	Follow *clientv3.Config

	// Autopilot lets this member, while it is the leader, promote members that joined through
	// JoinURLs and use them to replace dead voters.
	Autopilot    bool
	ReplaceAfter time.Duration // a voter that is silent for this long is dead; 0: 5 minutes

	PeerURLs   []string // advertised to the other members
	ClientURLs []string // advertised to clients in the member list

	// PeerListeners accept connections from other members, with PeerTLS if that is set.
	// PlainPeerListeners never use TLS; a cluster needs both while it changes to TLS. There must be
	// at least one listener, and the member closes them.
	PeerListeners, PlainPeerListeners []net.Listener
	// PeerTLS secures incoming connections from other members. Its ClientAuth and ClientCAs decide
	// who may connect. PeerClientTLS is used to connect to https URLs, and is required with
	// PeerTLS.
	PeerTLS, PeerClientTLS *tls.Config
	// PeerRootCAs, if set, returns the CAs that a running member verifies its peers with, for when
	// they change after the start.
	PeerRootCAs func() *x509.CertPool

	TickInterval   time.Duration // 0: 20ms
	HeartbeatTicks int           // 0: 5
	ElectionTicks  int           // 0: 50

	SnapshotEntries  uint64        // entries between full snapshots; 0: 100 000
	SnapshotInterval time.Duration // time between full snapshots; 0: 30 minutes
	SnapshotKeep     int           // snapshot files to retain; 0: 2

	// Automatic compaction discards revisions that were superseded more than CompactAfter ago or,
	// if that is 0, all but the last CompactBehind revisions. If both are 0, only clients compact.
	CompactAfter  time.Duration
	CompactBehind kv.Revision

	CompareInterval time.Duration // interval of the corruption check between members; 0: 5s

	// StableTime is how long a member must have been connected to count as healthy when a
	// membership change is checked for quorum loss. If it is 0, a responsive member is healthy and
	// learners can be added regardless of health.
	StableTime time.Duration
	// AllowQuorumLoss lets this member's clients make membership changes that could leave the
	// cluster without a quorum.
	AllowQuorumLoss bool
	// MaxLearners limits the learners that AddMember adds while this member is the leader.
	// 0: 1; negative: none.
	MaxLearners int

	MaxRequestBytes int   // 0: 1.5 MiB; at most 32 MiB are replicated
	QuotaBytes      int64 // 0: limited only by the disk
	CacheBytes      int64 // size of the value cache; 0: the store's default
	// CatchUpCommands is the number of applied commands that stay in memory for a follower that is
	// behind after an election. 0: as many as fit in 16 MiB, which is also the limit.
	CatchUpCommands uint64

	AuthToken    string        // the token type, as in etcd's --auth-token; "": simple tokens
	AuthTokenTTL time.Duration // lifetime of a simple token after its last use; 0: 5 minutes
	BcryptCost   int           // for new passwords; 0: 10
	NoTokens     bool          // issue and accept no tokens: clients need a certificate

	Clock      Clock // nil: the system clock
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

const (
	defaultTickInterval    = 20 * time.Millisecond
	defaultHeartbeatTicks  = 5
	defaultElectionTicks   = 50
	defaultCompareInterval = 5 * time.Second
	defaultReplaceAfter    = 5 * time.Minute
	defaultMaxRequestBytes = 3 << 19 // 1.5 MiB, as in etcd
	defaultClusterToken    = "etcd-cluster"
)

func (c *Config) setDefaults() error {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	if c.ClusterToken == "" {
		c.ClusterToken = defaultClusterToken
	}
	switch {
	case c.Name == "":
		return errors.New("the member needs a name")
	case c.DataDir == "":
		return errors.New("the member needs a data directory")
	case len(c.PeerListeners)+len(c.PlainPeerListeners) == 0:
		return errors.New("the member needs a peer listener")
	case c.PeerTLS != nil && c.PeerClientTLS == nil:
		return errors.New("PeerTLS requires PeerClientTLS")
	}
	var err error
	if c.PeerURLs, err = membership.ParseURLs(c.PeerURLs); err != nil {
		return fmt.Errorf("peer URLs: %w", err)
	}
	if len(c.JoinURLs) > 0 {
		if c.JoinURLs, err = membership.ParseURLs(c.JoinURLs); err != nil {
			return fmt.Errorf("members to join: %w", err)
		}
	}
	if c.ClientURLs, err = membership.ParseURLs(c.ClientURLs); err != nil {
		return fmt.Errorf("client URLs: %w", err)
	}
	return c.setLimits()
}

// setLimits sets the defaults that do not depend on the member's directory or addresses.
func (c *Config) setLimits() error {
	if c.TickInterval == 0 {
		c.TickInterval = defaultTickInterval
	}
	if c.HeartbeatTicks == 0 {
		c.HeartbeatTicks = defaultHeartbeatTicks
	}
	if c.ElectionTicks == 0 {
		c.ElectionTicks = defaultElectionTicks
	}
	if c.CompareInterval <= 0 {
		c.CompareInterval = defaultCompareInterval
	}
	if c.ReplaceAfter <= 0 {
		c.ReplaceAfter = defaultReplaceAfter
	}
	if c.MaxRequestBytes == 0 {
		c.MaxRequestBytes = defaultMaxRequestBytes
	}
	if c.Clock == nil {
		c.Clock = systemClock{}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.TickInterval < 0 || c.HeartbeatTicks < 1 || c.ElectionTicks < 5*c.HeartbeatTicks {
		// One lost heartbeat must not start an election.
		return errors.New("the election timeout must be at least 5 times the heartbeat interval")
	}
	return nil
}

func (c *Config) heartbeatInterval() time.Duration {
	return time.Duration(c.HeartbeatTicks) * c.TickInterval
}

// electionTimeout is the minimum time without a leader before a member campaigns.
func (c *Config) electionTimeout() time.Duration {
	return time.Duration(c.ElectionTicks) * c.TickInterval
}

// requestTimeout bounds every request, so that a client without a deadline gets an error instead of
// waiting forever. As in etcd, it allows for two elections.
func (c *Config) requestTimeout() time.Duration { return 5*time.Second + 2*c.electionTimeout() }

// maxCommandBytes is raft's limit for one proposal. It leaves room for the member's own proposals,
// and stays within the bound of the peer protocol.
func (c *Config) maxCommandBytes() int { return min(max(c.MaxRequestBytes, 8<<20), 32<<20) }

// first returns the founding members of a new cluster, and this member's ID.
func (c *Config) first(ctx context.Context) ([]membership.Member, uint64, error) {
	token := c.ClusterToken
	if c.Follow != nil {
		token += "/follow" // Founders that disagree about it have different data, and must reject each other.
	}
	members, err := membership.ParseInitialCluster(c.InitialCluster, token)
	if err != nil {
		return nil, 0, err
	}
	i := slices.IndexFunc(members, func(m membership.Member) bool { return m.Name == c.Name })
	if i < 0 {
		return nil, 0, fmt.Errorf("initial cluster %q does not list this member, %q", c.InitialCluster, c.Name)
	}
	same, err := c.resolvesTo(ctx, members[i].PeerURLs)
	if !same {
		return nil, 0, errors.Join(fmt.Errorf("initial cluster has %q at %v, but its peer URLs are %v", c.Name, members[i].PeerURLs, c.PeerURLs), err)
	}
	return members, members[i].ID, nil
}

// resolvesTo reports whether urls are this member's peer URLs. Like etcd, it retries failed lookups
// for 30 seconds, because the DNS record of a new pod appears late.
func (c *Config) resolvesTo(ctx context.Context, urls []string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	log := loglimit.New(cmp.Or(c.Logger, slog.Default()))
	for {
		same, err := sameURLs(ctx, urls, c.PeerURLs)
		if err == nil {
			return same, nil
		}
		log.Warn("", "store: waiting for the peer URLs to resolve", "err", err)
		if !wait.For(ctx, time.Second) {
			return false, err
		}
	}
}
