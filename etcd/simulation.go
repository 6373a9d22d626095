package etcd

import (
	"context"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/internal/datadir"
	"github.com/xebec-io/xebec/etcd/internal/follow"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/store"
)

// Simulation is a Member whose raft node, disks, network and clock are provided by the simulator.
// Everything above those is production code. Instead of calling Run, the simulator drives the
// member's background loops itself.
type Simulation struct {
	*Member
	StateMachine raftnode.StateMachine
}

// Surroundings are the dependencies that the simulator injects into a Member.
type Surroundings struct {
	ID, Cluster        uint64
	Members            []membership.Member // a joining member's peers, until it has the member list
	Store              *store.Store
	Clock              Clock
	Peers              peers
	CheckpointInterval time.Duration // the interval of lease checkpoints
	Source             follow.Source // for a member that was founded with Config.Follow
}

// Simulate creates a member, which is usable after Connect. The simulator closes the store.
func Simulate(cfg Config, s Surroundings) (*Simulation, error) {
	cfg.FS, cfg.Clock = vfs.NewMem(), s.Clock
	if err := cfg.setLimits(); err != nil {
		return nil, err
	}
	m := newMember(cfg)
	m.id, m.store, m.peers = datadir.Identity{Member: s.ID, Cluster: s.Cluster, Members: s.Members}, s.Store, s.Peers
	machine, err := m.assemble()
	if err != nil {
		return nil, err
	}
	m.follower.Source = s.Source
	m.leases.SetCheckpointInterval(s.CheckpointInterval)
	return &Simulation{Member: m, StateMachine: machine}, nil
}

// Connect attaches the member's raft node. The asynchronous methods work only if the node has them,
// as a raftnode.Node does.
func (s *Simulation) Connect(node raft) {
	s.node = node
	s.asyncRaft, _ = node.(asyncRaft)
	s.introduce()
}

// Stop cancels the RPCs that the member is serving for its peers, and fails the queued renewals.
func (s *Simulation) Stop() {
	s.stop(kv.ErrStopped)
	s.renewals.stop()
}

// LeaderChanged is the member's raftnode.Config.OnLeaderChange.
func (s *Simulation) LeaderChanged() { s.leaderCalls.interrupt() }

// RenewalsPending reports whether Renew has queued renewals.
func (s *Simulation) RenewalsPending() bool { return s.renewals.pending() }

// RenewBatch sends the next batch of them. A real member does so whenever its previous batch has
// completed, and also every LeaseCheck.
func (s *Simulation) RenewBatch(ctx context.Context) { s.renewBatch(ctx) }

// Answer serves an RPC from another member.
func (s *Simulation) Answer(from uint64, method string, payload []byte) ([]byte, error) {
	return s.answer(from, method, payload)
}

// PassTime runs one check for expired leases. A real member does so every LeaseCheck.
func (s *Simulation) PassTime(ctx context.Context) { s.checkLeases(ctx) }

// LeaseCheck is how often a member checks for expired leases.
const LeaseCheck = leaseCheck

// Steer runs the autopilot until ctx is cancelled.
func (s *Simulation) Steer(ctx context.Context) { _ = s.runAutopilot(ctx) } // it never fails

// Follow copies the source whenever this member leads, until the store is promoted or ctx is cancelled.
func (s *Simulation) Follow(ctx context.Context) { s.follower.Run(ctx) }

// Introduce publishes the member's attributes: its name and client URLs.
func (s *Simulation) Introduce(ctx context.Context) error { return s.publish(ctx) }

// Compare runs the corruption check once.
func (s *Simulation) Compare(ctx context.Context) error { return s.compareOnce(ctx) }

// Found bootstraps the data directory of a founding member of a new cluster, as its first start
// would, and returns the member ID and the cluster ID.
func Found(fs vfs.FS, cfg Config) (member, cluster uint64, err error) {
	cfg.FS = fs
	if cfg.Join {
		return 0, 0, errors.New("a joining member cannot bootstrap a cluster")
	}
	_, id, err := openDataDir(context.Background(), &cfg)
	return id.Member, id.Cluster, err
}
