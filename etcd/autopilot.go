package etcd

import (
	"context"
	"errors"
	"time"

	"github.com/xebec-io/xebec/etcd/autopilot"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/raftnode"
)

// maxVoters is etcd's recommended maximum. More voters only slow down writes.
const maxVoters = 7

// autopilotRetryDelay is the back-off after a rejected change, whose cause is unlikely to clear at
// once.
const autopilotRetryDelay = 5 * time.Second

// errResponsive means that a voter that was about to be removed for its silence is responding
// again.
var errResponsive = errors.New("the member is responding again")

// runAutopilot runs the autopilot, which promotes standbys and removes dead voters, while this
// member is the leader.
func (m *Member) runAutopilot(ctx context.Context) error {
	if !m.cfg.Autopilot {
		return nil
	}
	pilot := autopilot.Config{GoneAfter: m.cfg.ReplaceAfter, MaxVoters: maxVoters}
	clock := m.cfg.Clock
	for clock.Sleep(ctx, m.cfg.electionTimeout()/4) == nil {
		status := m.node.Status()
		if status.Leader != m.id.Member {
			continue
		}
		step := pilot.Next(m.autopilotView(status))
		if step.Kind == autopilot.Wait {
			continue
		}
		log := m.cfg.Logger.With("peer", hexid.ID(step.Member), "reason", step.Reason)
		change := membershipChange{Member: membership.Member{ID: step.Member}, Force: m.cfg.AllowQuorumLoss}
		switch step.Kind {
		case autopilot.Promote:
			log.Info("autopilot: promoting a standby")
			change.Kind = changePromote
		case autopilot.Remove:
			log.Warn("autopilot: removing a voter")
			change.Kind, change.silent = changeRemove, m.cfg.ReplaceAfter
		}
		// The change is not forwarded if leadership has moved, because the new leader decides for
		// itself.
		if err := m.changeWithTimeout(ctx, change); err != nil && ctx.Err() == nil {
			log.Warn("autopilot: membership change failed; retrying", "err", err)
			_ = clock.Sleep(ctx, autopilotRetryDelay) // the loop condition handles cancellation
		}
	}
	return nil
}

func (m *Member) changeWithTimeout(ctx context.Context, c membershipChange) error {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	return m.changeHere(ctx, c)
}

// autopilotView describes the members to the autopilot. Only the leader has this information.
func (m *Member) autopilotView(status raftnode.Status) []autopilot.Member {
	// A healthy follower may lag by this many entries under load.
	const near = 5000
	var autopilotView []autopilot.Member
	for _, member := range m.Members().Members {
		peer := status.Peers[member.ID]
		autopilotView = append(autopilotView, autopilot.Member{
			ID: member.ID, Voter: !member.Learner,
			Active: m.answers(status, member.ID), Silent: m.silence(status, member.ID),
			Ready: member.Standby && member.Started() && !peer.Snapshot && peer.Match+near > status.Commit,
		})
	}
	return autopilotView
}

// silence returns the time since a member last responded to this leader.
func (m *Member) silence(status raftnode.Status, id uint64) time.Duration {
	return time.Duration(status.Peers[id].Silence) * m.cfg.TickInterval
}
