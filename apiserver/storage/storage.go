// Package storage declares the interface that the API server needs from a store, using the types of
// api/kv.
//
// There are two implementations: the in-process store member (package etcd), which needs no network
// round trip or copy, and a client for any server of the etcd v3 API (package etcd/client). The
// same conformance suite runs against both.
package storage

import (
	"context"

	"github.com/xebec-io/xebec/api/kv"
)

// KV is a revisioned key-value store that can be watched. All methods may be called from any goroutine. Their errors are
// those of api/kv where a caller decides by them.
type KV interface {
	// Range answers from a state at least as new as every write acknowledged before the call, unless the request is serializable.
	Range(context.Context, *kv.RangeRequest) (*kv.RangeResponse, error)

	// Txn is durable on a quorum when it returns without an error. After kv.ErrTimeout it may or may not take effect.
	Txn(context.Context, *kv.TxnRequest) (*kv.TxnResponse, error)

	// Watch delivers every change of a span exactly once and in order.
	Watch(context.Context, kv.WatchRequest) (Watch, error)

	// Compact gives up the states before a revision.
	Compact(context.Context, kv.Revision) error
}

// Watch is a cursor over the changes of a span. One goroutine uses it. The name is an alias, so that the implementations of KV,
// which stand below this package, can return it without importing it.
type Watch = interface {
	// Next waits for the next changes. It returns kv.ErrCompacted when the cursor's place is gone, and the cause of ctx when that ends.
	// A response without events only moves Revision on; it comes at least every few seconds on an idle span.
	Next(context.Context) (kv.WatchResponse, error)
	Close()
}
