package etcd

import (
	"context"
	"fmt"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/internal/quota"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/command"
	"github.com/xebec-io/xebec/store/lease"
)

// This file is the member's asynchronous fast path, for a server that handles many requests with
// few goroutines. Package rpc has a diagram. None of these methods blocks. They act as an anonymous
// client, so they must not be used for a request with credentials. When one returns false, the
// caller falls back to the blocking method that it mirrors.

// SetResponseBatcher installs a wrapper around each batch of completion callbacks, so that the
// server can coalesce their writes. The wrapper must call its argument before it returns.
func (m *Member) SetResponseBatcher(batch func(callbacks func())) { m.batcher.Store(&batch) }

func (m *Member) batchResponses(callbacks func()) {
	if batcher := m.batcher.Load(); batcher != nil {
		(*batcher)(callbacks)
		return
	}
	callbacks()
}

// Flush starts processing the requests that Submit, SubmitGrant, SubmitRevoke and RangeAsync have
// queued. Call it soon after them. One Flush for many requests is much cheaper than one for each.
func (m *Member) Flush() { m.asyncRaft.Flush() }

// Submit is the asynchronous form of Txn, with limit as its timeout. done is called exactly once,
// usually on the apply loop, so it must not block. If the storage quota may be exhausted, Submit
// returns false and does nothing.
func (m *Member) Submit(r *kv.TxnRequest, limit time.Duration, done func(*kv.TxnResponse, error)) bool {
	if bytes := quota.Cost(r); bytes > 0 && !m.takeSpace(bytes) {
		return false
	}
	m.proposeAsync(&command.Command{Txn: r}, sizeHint(r), limit, func(r store.Result) { done(r.Txn, r.Err) })
	return true
}

// proposeAsync proposes a command asynchronously. size is an estimate of its encoded length.
func (m *Member) proposeAsync(c *command.Command, size int, limit time.Duration, done func(store.Result)) {
	encoded := c.Append((&auth.Proposal{}).Append(make([]byte, 0, size)))
	if len(encoded) > m.cfg.MaxRequestBytes {
		done(store.Result{Err: ErrRequestTooLarge})
		return
	}
	m.asyncRaft.Submit(encoded, min(limit, m.cfg.requestTimeout()), func(r raftnode.Result) {
		result, ok := r.Value.(*store.Result)
		switch {
		case r.Err != nil:
			done(store.Result{Err: r.Err})
		case !ok:
			done(store.Result{Err: fmt.Errorf("apply returned %T", r.Value)})
		default:
			done(*result)
		}
	})
}

// sizeHint returns a buffer size that fits the encoding of most transactions.
func sizeHint(r *kv.TxnRequest) int {
	size := 32
	for i := range r.If {
		size += 32 + len(r.If[i].Key) + len(r.If[i].End) + len(r.If[i].Value)
	}
	for _, list := range [][]kv.Op{r.Then, r.Else} {
		for i := range list {
			size += 32
			if put := list[i].Put; put != nil {
				size += len(put.Key) + len(put.Value)
			} else if read := list[i].Range; read != nil {
				size += len(read.Key) + len(read.End)
			}
		}
	}
	return size
}

// SubmitGrant is the asynchronous form of GrantLease. It follows the same rules as Submit.
func (m *Member) SubmitGrant(id kv.LeaseID, ttl int64, limit time.Duration, done func(lease.Lease, kv.Revision, error)) bool {
	if !m.takeSpace(quota.LeaseCost) {
		return false
	}
	grant, err := m.grant(id, ttl)
	if err != nil {
		done(lease.Lease{}, 0, err)
		return true
	}
	m.proposeAsync(&grant, smallCommand, limit, func(r store.Result) {
		if r.Err == nil {
			m.metrics.granted.Inc()
		}
		done(r.Lease, r.Revision, r.Err)
	})
	return true
}

// SubmitRevoke is the asynchronous form of RevokeLease. done is called as for Submit.
func (m *Member) SubmitRevoke(id kv.LeaseID, limit time.Duration, done func(kv.Revision, error)) {
	m.proposeAsync(&command.Command{LeaseRevoke: &id}, smallCommand, limit, func(r store.Result) {
		if r.Err == nil {
			m.metrics.revoked.Inc()
		}
		done(r.Revision, r.Err)
	})
}

// smallCommand is a buffer size that fits a command without keys.
const smallCommand = 32

// AuthEnabled reports whether authentication is enabled. It also returns true while the auth state is
// locked for writing, as during a snapshot restore, because that may enable authentication and the
// fast path cannot wait for it.
func (m *Member) AuthEnabled() bool {
	if !m.access.mu.TryRLock() {
		return true
	}
	defer m.access.mu.RUnlock()
	return m.access.state.Enabled
}

// TryRange is a non-blocking Range. It returns false if the read requires contacting other members, if
// it fails, or if authentication is enabled.
func (m *Member) TryRange(r *kv.RangeRequest) (*kv.RangeResponse, bool) {
	if !r.Serializable && !m.node.Alone() {
		return nil, false
	}
	resp, err := m.store.Range(r)
	return resp, err == nil && !m.AuthEnabled() // checked after the read, which must not expose data written once auth is on
}

// RangeAsync is the asynchronous form of a linearizable Range, with limit as its timeout. done is
// called exactly once. It does not run on the apply loop, so it may take a short time.
func (m *Member) RangeAsync(r *kv.RangeRequest, limit time.Duration, done func(*kv.RangeResponse, error)) {
	m.asyncRaft.ReadIndexAsync(min(limit, m.cfg.requestTimeout()), func(err error) {
		if err != nil {
			m.metrics.failedReads.Inc()
			done(nil, err)
			return
		}
		now := *r
		now.Serializable = true // the ReadIndex has already made this read linearizable
		done(m.Range(anonymous, &now))
	})
}

// anonymous is the context of a client without credentials.
var anonymous = auth.WithCredentials(context.Background(), auth.Credentials{})

// Renew is the asynchronous form of RenewLease. done is called exactly once and must not block. If
// too many renewals are queued or the member has stopped, Renew returns false and does nothing.
func (m *Member) Renew(id kv.LeaseID, done func(ttl int64, err error)) bool {
	return m.renewals.add(queuedRenewal{id, done})
}

// TryRenew is a non-blocking RenewLease. It returns false if the renewal fails, or requires
// contacting other members or writing to the log.
func (m *Member) TryRenew(id kv.LeaseID) (ttl int64, ok bool) {
	if !m.node.Alone() {
		return 0, false
	}
	r, err := m.leases.Renew(id)
	if err != nil || r.Recorded {
		return 0, false
	}
	m.metrics.renewed.Inc()
	return r.TTL, true
}
