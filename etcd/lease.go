package etcd

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"math/rand/v2"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/internal/quota"
	"github.com/xebec-io/xebec/store/command"
)

const (
	maxLeaseTTL = 9_000_000_000 // seconds, as in etcd
	// leaseCheck is how often the leader checks for expired leases.
	leaseCheck = 100 * time.Millisecond
)

// Lease describes a lease and its remaining time.
type Lease struct {
	ID             kv.LeaseID
	TTL, Remaining int64 // seconds
	Keys           [][]byte
}

// expireLeases expires leases while this member is the leader.
func (m *Member) expireLeases(ctx context.Context) error {
	tick := time.NewTicker(leaseCheck)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			m.checkLeases(ctx)
		}
	}
}

// checkLeases revokes expired leases and checkpoints the remaining TTL of others. Whatever fails
// becomes due again soon.
func (m *Member) checkLeases(ctx context.Context) {
	status := m.node.Status()
	if status.Leader != m.id.Member || m.alarms.Load().readOnly {
		m.leases.Demote()
		return
	}
	if m.leases.Term() != status.Term {
		// Apply everything that earlier leaders committed first, or the clock could start for a
		// lease that has been revoked.
		if err := m.Sync(ctx); err != nil {
			return
		}
		m.leases.Promote(status.Term, m.cfg.electionTimeout())
	}
	term, due := m.leases.Due()
	if m.alarms.Load().corrupt {
		due.Expired = nil // all members would reject the revocations
	}
	var commands [][]byte
	for _, id := range due.Expired {
		commands = append(commands, (&command.Command{LeaseRevoke: &id}).Append(nil))
	}
	if len(due.Checkpoints) > 0 {
		commands = append(commands, (&command.Command{LeaseCheckpoint: due.Checkpoints}).Append(nil))
	}
	if len(commands) == 0 {
		return
	}
	// There is no timeout: the call returns when the commands are applied or the term is over.
	// Timing out would propose the same commands again, mostly when the cluster is already
	// overloaded.
	err := m.node.ProposeInTerm(ctx, term, commands)
	if err == nil {
		m.metrics.expired.Add(float64(len(due.Expired)))
	}
	m.cfg.Logger.Debug("store: revoked expired leases", "count", len(due.Expired), "err", err)
}

// confirmTerm returns nil if this member was still the leader of term at the time of the call.
func (m *Member) confirmTerm(ctx context.Context, term uint64) error {
	if err := m.Sync(ctx); err != nil {
		return err
	}
	if status := m.node.Status(); status.Leader != m.id.Member || status.Term != term {
		return ErrNotLeader
	}
	return nil
}

// GrantLease creates a lease. If id is 0, the member chooses one. It returns the ID and the granted
// TTL, which is at least 1.5 election timeouts.
func (m *Member) GrantLease(ctx context.Context, id kv.LeaseID, ttl int64) (kv.LeaseID, int64, error) {
	grant, err := m.grant(id, ttl)
	if err != nil {
		return 0, 0, err
	}
	if err := m.reserveSpace(ctx, quota.LeaseCost, &kv.TxnRequest{}); err != nil {
		return 0, 0, err
	}
	result, err := m.propose(ctx, grant)
	if err != nil {
		return 0, 0, err
	}
	m.metrics.granted.Inc()
	return result.Lease.ID, result.Lease.TTL, nil
}

// grant builds the command for GrantLease.
func (m *Member) grant(id kv.LeaseID, ttl int64) (command.Command, error) {
	if ttl > maxLeaseTTL {
		return command.Command{}, ErrLeaseTTLTooLarge
	}
	shortest := m.cfg.electionTimeout() * 3 / 2
	ttl = max(ttl, int64((shortest+time.Second-1)/time.Second))
	for id == 0 {
		id = kv.LeaseID(rand.Int64())
	}
	return command.Command{LeaseGrant: &command.LeaseGrant{ID: id, TTL: ttl}}, nil
}

// RevokeLease revokes a lease and deletes the keys that are attached to it.
func (m *Member) RevokeLease(ctx context.Context, id kv.LeaseID) error {
	_, err := m.propose(ctx, command.Command{LeaseRevoke: &id})
	if err == nil {
		m.metrics.revoked.Inc()
	}
	return err
}

// Lease returns a lease's remaining TTL and, if keys is set, its attached keys (etcd's
// LeaseTimeToLive).
func (m *Member) Lease(ctx context.Context, id kv.LeaseID, keys bool) (l Lease, err error) {
	o := &auth.Operation{Call: auth.DescribeLease}
	if keys {
		o.Leases = []kv.LeaseID{id}
	}
	err = m.read(ctx, o, func() error {
		answer, err := m.callLeader(ctx, callLease, binary.BigEndian.AppendUint64(nil, uint64(id)))
		if err != nil {
			return err
		}
		return json.Unmarshal(answer, &l)
	})
	if !keys {
		l.Keys = nil
	}
	return l, err
}

// answerLease serves callLease on the leader.
func (m *Member) answerLease(ctx context.Context, payload []byte) ([]byte, error) {
	if len(payload) != 8 {
		return nil, errMalformedCall
	}
	id := kv.LeaseID(binary.BigEndian.Uint64(payload))
	if err := m.Sync(ctx); err != nil {
		return nil, err
	}
	known, ok := m.store.Lease(id)
	l := Lease{ID: id, TTL: known.TTL, Remaining: known.TTL}
	if !m.alarms.Load().readOnly { // Otherwise no time passes here.
		left, term, err := m.leases.Remaining(id)
		if status := m.node.Status(); status.Leader != m.id.Member || status.Term != term {
			return nil, ErrNotLeader
		}
		if err != nil {
			return nil, err
		}
		l.Remaining = max(int64(left/time.Second), 0)
	}
	if !ok {
		return nil, kv.ErrLeaseNotFound
	}
	for _, key := range known.Keys {
		l.Keys = append(l.Keys, []byte(key))
	}
	return json.Marshal(l)
}

// Leases lists the IDs of all leases.
func (m *Member) Leases(ctx context.Context) ([]kv.LeaseID, error) {
	if err := m.syncIfLed(ctx); err != nil {
		return nil, err
	}
	var ids []kv.LeaseID
	for _, l := range m.store.Leases() {
		ids = append(ids, l.ID)
	}
	if err := m.Permit(ctx, &auth.Operation{Call: auth.ListLeases, Leases: ids}); err != nil {
		return nil, err
	}
	return ids, nil
}
