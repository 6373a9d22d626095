package etcd

import (
	"context"

	"github.com/xebec-io/xebec/etcd/membership"
)

// Falsify makes the member appear to have applied something other than the log's entries.
func (m *Member) Falsify() {
	newest := m.marks.newest()
	m.marks.add(newest.index, newest.hash+1)
}

// Agrees reports whether both members have the same state at an entry that both know.
func (m *Member) Agrees(ctx context.Context, peer uint64) bool {
	v, _ := m.compareWith(ctx, peer)
	return v == same
}

// ErrBack is the error with which RemoveAsGone rejects a removal.
var ErrBack = errResponsive

// RemoveAsGone carries out the autopilot's decision that a voter is gone.
func (m *Member) RemoveAsGone(ctx context.Context, id uint64) error {
	return m.changeWithTimeout(ctx, membershipChange{Kind: changeRemove, Member: membership.Member{ID: id}, silent: m.cfg.ReplaceAfter})
}

// ValidateRemoval validates a removal on the leader, and returns the step that proposes it.
func (m *Member) ValidateRemoval(id uint64) (propose func(context.Context) error, _ error) {
	change, err := m.checkChange(membershipChange{Kind: changeRemove, Member: membership.Member{ID: id}, Force: true, term: m.node.Status().Term})
	return func(ctx context.Context) error { return m.node.ChangeMembers(ctx, change) }, err
}
