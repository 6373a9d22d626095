package etcd

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/raftnode"
)

// Errors that a caller may decide by, beside those of api/kv and package membership.
var (
	// ErrRequestTooLarge: the request exceeds Config.MaxRequestBytes. Nothing was done.
	ErrRequestTooLarge = errors.New("request is too large")
	// ErrLeaseTTLTooLarge: nobody waits that long.
	ErrLeaseTTLTooLarge = errors.New("lease TTL is too large")
	// ErrNoSpace: a member has no room for more data. Deleting and compacting still work.
	ErrNoSpace = errors.New("the store has no space left")
	// ErrCorrupt: an alarm says that a member's data is not right. Reading still works.
	ErrCorrupt = errors.New("the cluster has corrupt data")
	// ErrNotLeader: only the leader can do this.
	ErrNotLeader = raftnode.ErrNotLeader
	// ErrBadTransferee: leadership can only go to another member that votes.
	ErrBadTransferee = errors.New("leadership cannot go to that member")
	// ErrDiverged: this member's data is not what most members have. It stops so that nobody reads it.
	ErrDiverged = errors.New("this member's data differs from that of the other members")
)

// Config is what a member needs to know.
type Config struct {
	Name    string // unique in the cluster
	DataDir string // made if it does not exist
	FS      vfs.FS // nil: the operating system's

	// How the member begins; all of this is ignored when the data directory is in use already.
	InitialCluster string // the first members, in the form of etcd's flag: "name=peerURL,..."
	ClusterToken   string // tells clusters apart that have the same URLs
	Join           bool   // the cluster exists and has this member on its list already; else a new cluster is made of InitialCluster
	// JoinURLs are peer URLs of some members of a cluster that this one shall ask to let it in. InitialCluster and Join do not matter then.
	JoinURLs []string

	// Autopilot lets this member, when it leads, promote members that joined by JoinURLs, and replace by them voters that are gone.
	Autopilot    bool
	ReplaceAfter time.Duration // a voter that did not answer for so long is gone; 0: 5 minutes

	PeerURLs   []string // where the other members reach this one
	ClientURLs []string // where clients reach it: told to whoever lists the members

	PeerListeners []net.Listener // plain, at least one; the member closes them
	// PeerTLS encrypts the connections between members; its ClientAuth and ClientCAs decide who may connect.
	// PeerClientTLS is used for connections that this member opens. Both or neither.
	PeerTLS, PeerClientTLS *tls.Config

	TickInterval   time.Duration // 0: 20ms
	HeartbeatTicks int           // 0: 5
	ElectionTicks  int           // 0: 50

	SnapshotEntries  uint64        // a full snapshot after that many entries; 0: 100 000
	SnapshotInterval time.Duration // and after that time; 0: 30 minutes
	SnapshotKeep     int           // how many stay; 0: 2

	// Old revisions are given up by themselves: those replaced that long ago, or beyond that many. 0 and 0: only when a client asks.
	CompactAfter  time.Duration
	CompactBehind kv.Revision

	CompareInterval time.Duration // how often members compare their data; 0: 5s

	// StableTime is how long a member must have been connected to count as healthy where a change of the members could cost the quorum; 0: that
	// it answers is enough, and learners may always come.
	StableTime time.Duration
	// AllowQuorumLoss lets clients of this member make changes of the members that can leave the cluster without a quorum.
	AllowQuorumLoss bool

	MaxRequestBytes int   // 0: 1.5 MiB
	QuotaBytes      int64 // 0: as much as the disk has
	CacheBytes      int64 // values in memory; 0: the store's default

	AuthToken    string        // how clients prove who they are after a login, in the form of etcd's flag; "": simple tokens
	AuthTokenTTL time.Duration // how long a simple token counts after its last use; 0: 5 minutes
	BcryptCost   int           // of new passwords; 0: 10

	Clock      Clock // nil: the machine's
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
	case len(c.PeerListeners) == 0:
		return errors.New("the member needs a listener for the other members")
	case (c.PeerTLS == nil) != (c.PeerClientTLS == nil):
		return errors.New("TLS between members needs both a server's and a client's configuration")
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
	if c.ClientURLs, err = membership.ParseClientURLs(c.ClientURLs); err != nil {
		return fmt.Errorf("client URLs: %w", err)
	}
	return c.setLimits()
}

// setLimits fills in what does not depend on where the member lives.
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

// electionTimeout is the shortest time without a leader after which a member tries to become one.
func (c *Config) electionTimeout() time.Duration {
	return time.Duration(c.ElectionTicks) * c.TickInterval
}

// requestTimeout bounds every call, so that a client without a deadline gets an error instead of waiting forever. As in etcd it leaves
// room for two elections.
func (c *Config) requestTimeout() time.Duration { return 5*time.Second + 2*c.electionTimeout() }

// first returns the members of a new cluster and which of them is this one.
func (c *Config) first() ([]membership.Member, uint64, error) {
	members, err := membership.ParseInitialCluster(c.InitialCluster, c.ClusterToken)
	if err != nil {
		return nil, 0, err
	}
	i := slices.IndexFunc(members, func(m membership.Member) bool { return m.Name == c.Name })
	if i < 0 {
		return nil, 0, fmt.Errorf("initial cluster %q does not have this member, %q", c.InitialCluster, c.Name)
	}
	if !slices.Equal(members[i].PeerURLs, c.PeerURLs) {
		return nil, 0, fmt.Errorf("initial cluster has %q at %v, but its peer URLs are %v", c.Name, members[i].PeerURLs, c.PeerURLs)
	}
	return members, members[i].ID, nil
}
