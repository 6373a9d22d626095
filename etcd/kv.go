package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/internal/quota"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/command"
)

// Revision returns the newest revision that this member has applied.
func (m *Member) Revision() kv.Revision { return m.store.Revision() }

// CompactRevision returns the oldest revision that can be read.
func (m *Member) CompactRevision() kv.Revision { return m.store.CompactRevision() }

// Sync is a linearizable read barrier. It returns when this member has applied every write that was
// acknowledged, by any member, before the call.
func (m *Member) Sync(ctx context.Context) error {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	began := time.Now()
	err := m.node.ReadIndex(ctx)
	m.metrics.synced(time.Since(began), err)
	return err
}

// syncIfLed is the barrier of the reads that etcd serves from its local state: they are
// linearizable while there is a leader, and still work without one.
func (m *Member) syncIfLed(ctx context.Context) error {
	if m.node.Status().Leader == 0 {
		return nil
	}
	if err := m.Sync(ctx); !errors.Is(err, kv.ErrNoLeader) {
		return err
	}
	return nil
}

// Range returns the keys of a span. Unless the request is serializable it sees every write
// acknowledged before the call.
func (m *Member) Range(ctx context.Context, r *kv.RangeRequest) (resp *kv.RangeResponse, err error) {
	err = m.readRange(ctx, r, func() (err error) {
		resp, err = m.store.Range(r)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// Scan is a streaming Range, for responses that are too large to hold in memory. The caller must
// close the result.
func (m *Member) Scan(ctx context.Context, r *kv.RangeRequest) (scan *store.Scan, err error) {
	err = m.readRange(ctx, r, func() (err error) {
		scan, err = m.store.Scan(r)
		return err
	})
	if err != nil && scan != nil { // the permissions changed during the read
		scan.Close()
		return nil, err
	}
	return scan, err
}

// readRange waits for the read barrier, unless the request is serializable, and then calls read if
// the client is authorized.
func (m *Member) readRange(ctx context.Context, r *kv.RangeRequest, read func() error) error {
	if !r.Serializable {
		if err := m.Sync(ctx); err != nil {
			return err
		}
	}
	return m.read(ctx, &auth.Operation{Call: auth.Range, Span: r.Span}, read)
}

// Txn executes a transaction. If it returns no error, the transaction is on disk on a quorum. After
// kv.ErrTimeout it may or may not take effect.
func (m *Member) Txn(ctx context.Context, r *kv.TxnRequest) (*kv.TxnResponse, error) {
	if bytes := quota.Cost(r); bytes > 0 {
		if err := m.reserveSpace(ctx, bytes, r); err != nil {
			return nil, err
		}
	}
	result, err := m.propose(ctx, command.Command{Txn: r})
	if err != nil {
		return nil, err
	}
	return result.Txn, nil
}

// ReadTxn is Txn for a transaction of only ranges, and writes nothing to the log. It needs no
// quorum if it has ranges and all of them are serializable.
func (m *Member) ReadTxn(ctx context.Context, r *kv.TxnRequest) (resp *kv.TxnResponse, err error) {
	ops := slices.Concat(r.Then, r.Else)
	if len(ops) == 0 || slices.ContainsFunc(ops, func(o kv.Op) bool { return o.Range != nil && !o.Range.Serializable }) {
		if err := m.Sync(ctx); err != nil {
			return nil, err
		}
	}
	err = m.read(ctx, &auth.Operation{Call: auth.Txn, Txn: r}, func() (err error) {
		resp, err = m.store.ReadTxn(r)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// Compact discards the history before a revision.
func (m *Member) Compact(ctx context.Context, revision kv.Revision) error {
	_, err := m.propose(ctx, command.Command{Compact: &revision})
	return err
}

// Reclaim waits for physical compaction: it returns when the history compacted so far no longer
// takes space on this member, or when ctx is done. As in etcd, the request timeout does not apply,
// because a client would retry after a timeout and be told that the revision is already compacted.
func (m *Member) Reclaim(ctx context.Context) error { return m.store.Reclaim(ctx) }

// propose replicates and applies a command on behalf of the client in ctx, if there is one. A
// command that is rejected at apply time returns an error.
func (m *Member) propose(ctx context.Context, c command.Command) (*store.Result, error) {
	caller, _, err := m.caller(ctx)
	if err != nil {
		return nil, err
	}
	var encoded []byte
	if c.Txn != nil {
		encoded = make([]byte, 0, sizeHint(c.Txn))
	}
	if caller != auth.Internal {
		encoded = (&auth.Proposal{Caller: caller}).Append(encoded)
	}
	return m.submit(ctx, c.Append(encoded))
}

func (m *Member) submit(ctx context.Context, encoded []byte) (*store.Result, error) {
	if len(encoded) > m.cfg.MaxRequestBytes {
		return nil, ErrRequestTooLarge
	}
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	value, err := m.node.Propose(ctx, encoded)
	if err != nil {
		return nil, err
	}
	result, ok := value.(*store.Result)
	if !ok {
		return nil, fmt.Errorf("apply returned %T", value)
	}
	return result, result.Err
}

// KVHash is a hash over the history that two members must agree on.
type KVHash struct {
	Hash                      uint32
	Revision, CompactRevision kv.Revision
}

// HashKV hashes the history up to a revision, 0 for the newest.
func (m *Member) HashKV(ctx context.Context, revision kv.Revision) (KVHash, error) {
	if revision == 0 {
		if err := m.syncIfLed(ctx); err != nil {
			return KVHash{}, err
		}
	}
	hash, at, compacted, err := m.store.HashKV(revision)
	return KVHash{Hash: hash, Revision: at, CompactRevision: compacted}, err
}
