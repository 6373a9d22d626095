package etcd

import (
	"context"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
)

// reportLeaderless logs why clients have to wait, for as long as the member has no leader. It
// leaves two election timeouts for an ordinary election.
func (m *Member) reportLeaderless(ctx context.Context) error {
	lastLeader := time.Now()
	for wait.For(ctx, m.cfg.electionTimeout()) {
		if m.node.Status().Leader != 0 {
			lastLeader = time.Now()
		}
		waited := time.Since(lastLeader)
		if waited < 2*m.cfg.electionTimeout() {
			continue
		}
		members := m.Members().Members
		if len(members) == 0 { // a joining member without state
			members = m.id.Members
		}
		voters, unreachable := 0, []string{}
		for _, other := range members {
			if other.Learner {
				continue
			}
			voters++
			if other.ID != m.id.Member && m.peers.ConnectedFor(other.ID) == 0 {
				unreachable = append(unreachable, other.PeerURLs...)
			}
		}
		m.limitedLog.Warn("", "store: waiting for a leader",
			"waited", waited.Round(time.Second).String(), "voters", voters, "quorum", voters/2+1, "unreachable", unreachable)
	}
	return nil
}
