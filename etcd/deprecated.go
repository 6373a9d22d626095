package etcd

import (
	"time"

	"github.com/xebec-io/xebec/api/kv"
)

// Gather is the former name of SetResponseBatcher.
//
// Deprecated: Use [Member.SetResponseBatcher].
func (m *Member) Gather(batch func(callbacks func())) { m.SetResponseBatcher(batch) }

// Peek is the former name of TryRange.
//
// Deprecated: Use [Member.TryRange].
func (m *Member) Peek(r *kv.RangeRequest) (*kv.RangeResponse, bool) { return m.TryRange(r) }

// Consult is the former name of RangeAsync.
//
// Deprecated: Use [Member.RangeAsync].
func (m *Member) Consult(r *kv.RangeRequest, limit time.Duration, done func(*kv.RangeResponse, error)) {
	m.RangeAsync(r, limit, done)
}

// Prolong is the former name of TryRenew.
//
// Deprecated: Use [Member.TryRenew].
func (m *Member) Prolong(id kv.LeaseID) (ttl int64, ok bool) { return m.TryRenew(id) }

// Guarded is the former name of AuthEnabled.
//
// Deprecated: Use [Member.AuthEnabled].
func (m *Member) Guarded() bool { return m.AuthEnabled() }
