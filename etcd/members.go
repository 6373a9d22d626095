package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/store/command"
)

// membershipChange is a wish for the leader.
type membershipChange struct {
	Kind   changeKind
	Member membership.Member // only ID for Remove and Promote
	Force  bool              `json:",omitempty"` // even if it can cost the quorum

	silent time.Duration // who is to be removed must not have answered for so long, still when the change is made
	term   uint64        // of the leader that checks it; see settle
}

type changeKind string

const (
	changeAdd     changeKind = "add"
	changeRemove  changeKind = "remove"
	changePromote changeKind = "promote"
	changeUpdate  changeKind = "update"
	// changeJoin adds a standby, and first removes the member whose place it takes, if there is one.
	changeJoin changeKind = "join"
)

// Members returns who is in the cluster, as this member knows it.
func (m *Member) Members() membership.List { return readMembers(m.store) }

// AddMember admits a member that will be at the peer URLs. It returns it with its ID, and all members.
func (m *Member) AddMember(ctx context.Context, peerURLs []string, learner bool) (added membership.Member, all []membership.Member, err error) {
	added = membership.Member{ID: membership.NewID(peerURLs, "", m.cfg.Clock.Date()), PeerURLs: peerURLs, Learner: learner}
	all, err = m.change(ctx, membershipChange{Kind: changeAdd, Member: added})
	return added, all, err
}

// AdmitMember lets in a member that asks for it. It becomes a standby, for the autopilot to promote. The ID is the newcomer's wish, 0 if it has none;
// asked again with the same one, the cluster does nothing.
func (m *Member) AdmitMember(ctx context.Context, id uint64, peerURLs []string) ([]membership.Member, error) {
	if id == 0 {
		id = membership.NewID(peerURLs, "", m.cfg.Clock.Date())
	}
	return m.change(ctx, membershipChange{Kind: changeJoin, Member: membership.Member{
		ID: id, PeerURLs: peerURLs, Learner: true, Standby: true,
	}})
}

// RemoveMember takes a member out for good.
func (m *Member) RemoveMember(ctx context.Context, id uint64) ([]membership.Member, error) {
	return m.change(ctx, membershipChange{Kind: changeRemove, Member: membership.Member{ID: id}})
}

// PromoteMember makes a learner a voter.
func (m *Member) PromoteMember(ctx context.Context, id uint64) ([]membership.Member, error) {
	return m.change(ctx, membershipChange{Kind: changePromote, Member: membership.Member{ID: id}})
}

// UpdateMember changes where the others reach a member.
func (m *Member) UpdateMember(ctx context.Context, id uint64, peerURLs []string) ([]membership.Member, error) {
	return m.change(ctx, membershipChange{Kind: changeUpdate, Member: membership.Member{ID: id, PeerURLs: peerURLs}})
}

func (m *Member) change(ctx context.Context, c membershipChange) ([]membership.Member, error) {
	c.Force = c.Force || m.cfg.AllowQuorumLoss
	payload, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	answer, err := m.askLeader(ctx, callChange, payload)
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

// changeHere makes a change if this member leads. The leader makes one at a time, so that each is checked against the result of the last.
func (m *Member) changeHere(ctx context.Context, c membershipChange) error {
	for !m.changing.TryLock() {
		if err := m.cfg.Clock.Sleep(ctx, m.cfg.TickInterval); err != nil {
			return err
		}
	}
	defer m.changing.Unlock()
	var err error
	if c.term, err = m.settle(ctx); err != nil {
		return err
	}
	if c.Kind == changeJoin {
		return m.admit(ctx, c)
	}
	return m.makeChange(ctx, c)
}

// settle returns when this member, leading, has applied every earlier change, and the term in which that is so. A change whose caller gave up may be in the
// log without being committed. A read would not wait for it; an entry that comes after it does. Until the term ends nobody else can bring in another.
func (m *Member) settle(ctx context.Context) (term uint64, err error) {
	status := m.node.Status()
	if status.Leader != m.id.Member {
		return 0, ErrNotLeader
	}
	nothing := command.Command{Txn: &kv.TxnRequest{}}
	return status.Term, m.node.ProposeInTerm(ctx, status.Term, [][]byte{nothing.Append(nil)})
}

// admit adds a standby, and before that removes the member whose place it takes.
func (m *Member) admit(ctx context.Context, c membershipChange) error {
	members, status := m.Members(), m.node.Status()
	if members.Removed[c.Member.ID] {
		return membership.ErrNotFound // asked long ago; another one may have its place
	}
	former, err := members.Former(c.Member, func(id uint64) bool { return m.answers(status, id) })
	switch {
	case err != nil:
		return err
	case former == nil:
	case former.ID == c.Member.ID: // asked again, because the first answer was lost
		return nil
	default:
		if err := m.makeChange(ctx, membershipChange{Kind: changeRemove, Member: membership.Member{ID: former.ID}, Force: c.Force, term: c.term}); err != nil {
			return err
		}
	}
	c.Kind = changeAdd
	return m.makeChange(ctx, c)
}

// makeChange checks a change and returns when it has taken effect.
func (m *Member) makeChange(ctx context.Context, c membershipChange) error {
	change, err := m.checkChange(c)
	// A leader that was elected a moment ago has not heard from everybody yet.
	if errors.Is(err, membership.ErrUnhealthy) && m.cfg.Clock.Sleep(ctx, 2*m.cfg.heartbeatInterval()) == nil {
		change, err = m.checkChange(c)
	}
	if err != nil {
		m.cfg.Logger.Warn("refused a change of the members", "change", c.Kind, "peer", hexid.ID(c.Member.ID), "err", err)
		return err
	}
	if change.Kind == raftnode.RemoveMember && change.Member == m.id.Member {
		// A leader that ends with its own removal could leave before the others know that it is committed, and they would wait for its vote
		// forever. So another one leads first, and is asked again.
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
	m.cfg.Logger.Info("changed the members", "change", c.Kind, "peer", hexid.ID(c.Member.ID))
	return nil
}

// answers reports whether a member answers this one, which leads.
func (m *Member) answers(status raftnode.Status, id uint64) bool {
	return id == m.id.Member || status.Peers[id].Active
}

func (m *Member) checkChange(c membershipChange) (raftnode.ConfChange, error) {
	status := m.node.Status()
	if status.Leader != m.id.Member || status.Term != c.term {
		return raftnode.ConfChange{}, ErrNotLeader
	}
	active := func(id uint64) bool {
		return id == m.id.Member || m.answers(status, id) && m.peers.ConnectedFor(id) >= m.cfg.StableTime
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
		err = allowed(members.CheckAdd(c.Member, active))
	case changeRemove:
		out.Kind = raftnode.RemoveMember
		if m.silence(status, c.Member.ID) < c.silent {
			return out, errBack
		}
		return out, allowed(members.CheckRemove(c.Member.ID, active))
	case changePromote:
		out.Kind = raftnode.AddVoter
		// As in etcd: nine tenths of the log are near enough.
		behind := status.Peers[c.Member.ID].Match*10 < status.Peers[m.id.Member].Match*9
		// Nor does etcd ask how long the learner has been there. We ask that of standbys only, which get their votes while nobody is looking.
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

// introduce tells the transport of the members at the start.
func (m *Member) introduce() {
	m.membersChanged(membership.List{Members: m.id.Members})
	m.membersChanged(m.Members())
}

// membersChanged tells the transport whom it may talk with. It is called by the apply loop.
func (m *Member) membersChanged(list membership.List) {
	for i := range list.Members {
		if p := &list.Members[i]; p.ID != m.id.Member {
			m.peers.SetPeer(p.ID, membership.Addresses(p.PeerURLs))
		}
	}
	for id := range list.Removed {
		m.peers.RemovePeer(id)
	}
}

// publish tells the cluster this member's name and where clients reach it, until that is written down.
func (m *Member) publish(ctx context.Context) error {
	own, err := json.Marshal(membership.Attributes{Name: m.cfg.Name, ClientURLs: m.cfg.ClientURLs})
	if err != nil {
		return err
	}
	name := idName(recordAttributes, m.id.Member)
	for ctx.Err() == nil {
		if known, ok := m.store.Record(name); ok && string(known) == string(own) {
			return nil
		}
		_, err := m.propose(ctx, command.Command{Records: map[string][]byte{name: own}})
		if err != nil {
			_ = m.cfg.Clock.Sleep(ctx, m.cfg.electionTimeout()) // the loop looks at ctx
		}
	}
	return nil
}
