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

// KV is a revisioned key-value store with watches. It is safe for concurrent use. Errors that
// callers act on are those of api/kv.
type KV interface {
	// Range is linearizable unless the request is serializable: it reflects every write that was
	// acknowledged before the call.
	Range(context.Context, *kv.RangeRequest) (*kv.RangeResponse, error)

	// Txn is durable on a quorum when it returns without an error. After kv.ErrTimeout it may or
	// may not take effect.
	Txn(context.Context, *kv.TxnRequest) (*kv.TxnResponse, error)

	// Watch delivers every change of a span exactly once and in order.
	Watch(context.Context, kv.WatchRequest) (Watch, error)

	// Compact discards the history before a revision.
	Compact(context.Context, kv.Revision) error
}

// Watch is a cursor over the changes of a span. It is not safe for concurrent use. It is an alias
// so that the implementations of KV, which are lower in the import order, can return it without
// importing this package.
type Watch = interface {
	// Next waits for the next events. It returns kv.ErrCompacted if the cursor's revision has been
	// compacted, and the cause of ctx if that ends. A response without events is a progress
	// notification, which arrives at least every few seconds on an idle span.
	Next(context.Context) (kv.WatchResponse, error)
	Close()
}
