package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/store/command"
)

// membershipChange is a request to the leader to change the membership.
type membershipChange struct {
	Kind   changeKind
	Member membership.Member // only ID for Remove and Promote
	Force  bool              `json:",omitempty"` // proceed even if the quorum could be lost

	silent time.Duration // for a removal: how long the member must still have been silent
	term   uint64        // the term of the leader that validates it; see awaitPendingChanges
}

type changeKind string

const (
	changeAdd     changeKind = "add"
	changeRemove  changeKind = "remove"
	changePromote changeKind = "promote"
	changeUpdate  changeKind = "update"
	// changeJoin adds a standby, after removing the member that it replaces, if any.
	changeJoin changeKind = "join"
)

// Members returns the member list from this member's local state.
func (m *Member) Members() membership.List { return readMembers(m.store) }

// AddMember adds a member with the given peer URLs. It returns the new member, with its ID, and all
// members.
func (m *Member) AddMember(ctx context.Context, peerURLs []string, learner bool) (added membership.Member, all []membership.Member, err error) {
	added = membership.Member{ID: membership.NewID(peerURLs, "", m.cfg.Clock.Date()), PeerURLs: peerURLs, Learner: learner}
	all, err = m.change(ctx, membershipChange{Kind: changeAdd, Member: added})
	return added, all, err
}

// AdmitMember adds a joining member as a standby: a learner that the autopilot may promote. id is
// the ID that the member proposes, or 0 to have one chosen. Repeating the call with the same ID has
// no effect.
func (m *Member) AdmitMember(ctx context.Context, id uint64, peerURLs []string) ([]membership.Member, error) {
	if id == 0 {
		id = membership.NewID(peerURLs, "", m.cfg.Clock.Date())
	}
	return m.change(ctx, membershipChange{Kind: changeJoin, Member: membership.Member{
		ID: id, PeerURLs: peerURLs, Learner: true, Standby: true,
	}})
}

// RemoveMember removes a member permanently.
func (m *Member) RemoveMember(ctx context.Context, id uint64) ([]membership.Member, error) {
	return m.change(ctx, membershipChange{Kind: changeRemove, Member: membership.Member{ID: id}})
}

// PromoteMember makes a learner a voter.
func (m *Member) PromoteMember(ctx context.Context, id uint64) ([]membership.Member, error) {
	return m.change(ctx, membershipChange{Kind: changePromote, Member: membership.Member{ID: id}})
}

// UpdateMember changes a member's peer URLs.
func (m *Member) UpdateMember(ctx context.Context, id uint64, peerURLs []string) ([]membership.Member, error) {
	return m.change(ctx, membershipChange{Kind: changeUpdate, Member: membership.Member{ID: id, PeerURLs: peerURLs}})
}

// SuggestPeerURLs gives this member further URLs at which to try another one, until the member list
// next changes. Members that have all moved need that to form the quorum for UpdateMember.
func (m *Member) SuggestPeerURLs(id uint64, peerURLs []string) {
	if list := m.Members(); list.Find(id) != nil {
		m.peers.SetPeer(id, m.cfg.dialURLs(slices.Concat(peerURLs, list.Find(id).PeerURLs)))
	}
}

func (m *Member) change(ctx context.Context, c membershipChange) ([]membership.Member, error) {
	c.Force = c.Force || m.cfg.AllowQuorumLoss
	payload, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	answer, err := m.callLeader(ctx, callChange, payload)
	if err != nil {
		return nil, err
	}
	var all []membership.Member
	return all, json.Unmarshal(answer, &all)
}

func (m *Member) answerChange(ctx context.Context, payload []byte) ([]byte, error) {
	var c membershipChange
	if err := json.Unmarshal(payload, &c); err != nil {
		return nil, errMalformedCall
	}
	if err := m.changeHere(ctx, c); err != nil {
		return nil, err
	}
	return json.Marshal(m.Members().Members)
}

// changeHere makes a change if this member is the leader. Changes are serialized, so that each is
// validated against the result of the previous one.
func (m *Member) changeHere(ctx context.Context, c membershipChange) error {
	for !m.changing.TryLock() {
		if err := m.cfg.Clock.Sleep(ctx, m.cfg.TickInterval); err != nil {
			return err
		}
	}
	defer m.changing.Unlock()
	var err error
	if c.term, err = m.awaitPendingChanges(ctx); err != nil {
		return err
	}
	if c.Kind == changeJoin {
		return m.admit(ctx, c)
	}
	return m.makeChange(ctx, c)
}

// awaitPendingChanges waits until this leader has applied every earlier membership change, and
// returns its term. A change whose caller gave up may be in the log but not yet committed. A
// ReadIndex would not wait for it, but a later entry does, so it proposes a no-op. No other member
// can add a change until the term ends.
func (m *Member) awaitPendingChanges(ctx context.Context) (term uint64, err error) {
	status := m.node.Status()
	if status.Leader != m.id.Member {
		return 0, ErrNotLeader
	}
	nothing := command.Command{Txn: &kv.TxnRequest{}}
	return status.Term, m.node.ProposeInTerm(ctx, status.Term, [][]byte{nothing.Append(nil)})
}

// admit adds a standby, after removing the member that it replaces.
func (m *Member) admit(ctx context.Context, c membershipChange) error {
	members, status := m.Members(), m.node.Status()
	if members.Removed[c.Member.ID] {
		return membership.ErrNotFound // a stale request; another member may have replaced this one
	}
	former, err := members.Former(c.Member, func(id uint64) bool { return m.answers(status, id) })
	switch {
	case err != nil:
		return err
	case former == nil:
	case former.ID == c.Member.ID: // a retry after a lost response
		return nil
	default:
		if err := m.makeChange(ctx, membershipChange{Kind: changeRemove, Member: membership.Member{ID: former.ID}, Force: c.Force, term: c.term}); err != nil {
			return err
		}
	}
	c.Kind = changeAdd
	return m.makeChange(ctx, c)
}

// makeChange validates a change, proposes it and waits until it has taken effect.
func (m *Member) makeChange(ctx context.Context, c membershipChange) error {
	change, err := m.checkChange(c)
	// A newly elected leader has not heard from all members yet.
	if errors.Is(err, membership.ErrUnhealthy) && m.cfg.Clock.Sleep(ctx, 2*m.cfg.heartbeatInterval()) == nil {
		change, err = m.checkChange(c)
	}
	if err != nil {
		m.cfg.Logger.Warn("store: rejected membership change", "change", c.Kind, "peer", hexid.ID(c.Member.ID), "err", err)
		return err
	}
	if change.Kind == raftnode.RemoveMember && change.Member == m.id.Member {
		// A leader that removes itself could stop before the others learn that the removal is
		// committed, and they would wait for its vote forever. So transfer leadership first. The
		// request is then retried on the new leader.
		if err := m.node.TransferLeadership(ctx, 0); err != nil {
			return err
		}
		return ErrNotLeader
	}
	if err := m.node.ChangeMembers(ctx, change); err != nil {
		if errors.Is(err, raftnode.ErrMembership) {
			err = fmt.Errorf("%w: %w", membership.ErrUnhealthy, err)
		}
		return err
	}
	m.cfg.Logger.Info("store: changed the membership", "change", c.Kind, "peer", hexid.ID(c.Member.ID))
	return nil
}

// answers reports whether a member is responding to this leader.
func (m *Member) answers(status raftnode.Status, id uint64) bool {
	return id == m.id.Member || status.Peers[id].Active
}

func (m *Member) checkChange(c membershipChange) (raftnode.ConfChange, error) {
	status := m.node.Status()
	if status.Leader != m.id.Member || status.Term != c.term {
		return raftnode.ConfChange{}, ErrNotLeader
	}
	active := func(id uint64) bool {
		peer := status.Peers[id]
		return id == m.id.Member || m.answers(status, id) && !peer.Stalled && !peer.Snapshot && m.peers.ConnectedFor(id) >= m.cfg.StableTime
	}
	allowed := func(err error) error {
		if c.Force && (errors.Is(err, membership.ErrNotEnoughStarted) || errors.Is(err, membership.ErrUnhealthy)) {
			return nil
		}
		return err
	}
	out := raftnode.ConfChange{Member: c.Member.ID, Term: c.term}
	members := m.Members()
	var err error
	switch c.Kind {
	case changeAdd:
		out.Kind = raftnode.AddVoter
		if c.Member.Learner {
			out.Kind = raftnode.AddLearner
			if m.cfg.StableTime == 0 {
				active = func(uint64) bool { return true }
			}
		}
		members.LearnerLimit = m.cfg.MaxLearners
		err = allowed(members.CheckAdd(c.Member, active))
	case changeRemove:
		out.Kind = raftnode.RemoveMember
		if m.silence(status, c.Member.ID) < c.silent {
			return out, errResponsive
		}
		return out, allowed(members.CheckRemove(c.Member.ID, active))
	case changePromote:
		out.Kind = raftnode.AddVoter
		// As in etcd, a learner is ready once it has 90% of the leader's log.
		behind := status.Peers[c.Member.ID].Match*10 < status.Peers[m.id.Member].Match*9
		// Like etcd, do not require a learner to have been connected for StableTime. Standbys are
		// the exception, because they are promoted without an operator.
		ready := func(id uint64) bool {
			return active(id) || id == c.Member.ID && !members.Find(id).Standby && m.answers(status, id)
		}
		return out, allowed(members.CheckPromote(c.Member.ID, behind, ready))
	case changeUpdate:
		out.Kind = raftnode.UpdateMember
		err = members.CheckUpdate(c.Member)
	default:
		err = errMalformedCall
	}
	if err != nil {
		return out, err
	}
	out.Context, err = json.Marshal(c.Member)
	return out, err
}

// introduce registers the known members with the transport at startup.
func (m *Member) introduce() {
	m.membersChanged(membership.List{Members: m.id.Members})
	m.membersChanged(m.Members())
}

// membersChanged updates the transport's peers. The apply loop calls it.
func (m *Member) membersChanged(list membership.List) {
	m.metrics.membersChanged(list)
	for i := range list.Members {
		if p := &list.Members[i]; p.ID != m.id.Member {
			m.peers.SetPeer(p.ID, m.cfg.dialURLs(p.PeerURLs))
		}
	}
	for id := range list.Removed {
		m.peers.RemovePeer(id)
	}
}

// publish replicates this member's name and client URLs, and retries until they are recorded.
func (m *Member) publish(ctx context.Context) error {
	own, err := json.Marshal(membership.Attributes{Name: m.cfg.Name, ClientURLs: m.cfg.ClientURLs})
	if err != nil {
		return err
	}
	name := idName(recordAttributes, m.id.Member)
	for attempt := 0; ctx.Err() == nil; attempt++ {
		if known, ok := m.store.Record(name); ok && string(known) == string(own) {
			return nil
		}
		_, err := m.propose(ctx, command.Command{Records: map[string][]byte{name: own}})
		if err != nil {
			// A joining member's first attempt often times out while it receives a snapshot, and
			// reportLeaderless covers the time without a leader.
			if attempt > 0 && ctx.Err() == nil && m.node.Status().Leader != 0 {
				m.limitedLog.Warn("", "store: publishing the member's name and client URLs failed; retrying", "err", err)
			}
			_ = m.cfg.Clock.Sleep(ctx, m.cfg.electionTimeout()) // the loop condition handles cancellation
		}
	}
	return nil
}
