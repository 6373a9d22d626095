package etcd

import (
	"context"

	"github.com/xebec-io/xebec/etcd/membership"
)

// Falsify makes it look as if the member had applied something else than it was told.
func (m *Member) Falsify() {
	newest := m.marks.newest()
	m.marks.add(newest.index, newest.hash+1)
}

// Agrees reports whether both members have applied the same, up to an entry that both know.
func (m *Member) Agrees(ctx context.Context, peer uint64) bool {
	v, _ := m.compareWith(ctx, peer)
	return v == same
}

// ErrBack is why RemoveAsGone refuses.
var ErrBack = errResponsive

// RemoveAsGone carries out the autopilot's decision that a voter is gone.
func (m *Member) RemoveAsGone(ctx context.Context, id uint64) error {
	return m.changeWithTimeout(ctx, membershipChange{Kind: changeRemove, Member: membership.Member{ID: id}, silent: m.cfg.ReplaceAfter})
}

// AddLearnerInTerm proposes a change that this member validated as the leader of term.
func (m *Member) AddLearnerInTerm(ctx context.Context, term uint64, learner membership.Member) error {
	learner.Learner = true
	return m.makeChange(ctx, membershipChange{Kind: changeAdd, Member: learner, term: term})
}
