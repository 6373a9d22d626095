package kv

import "errors"

// Errors of the store. Each corresponds to the etcd error of the same meaning; package etcd/rpc
// translates them.
var (
	// ErrCompacted means that the requested revision is older than the last compaction.
	ErrCompacted = errors.New("required revision has been compacted")
	// ErrFutureRevision means that the requested revision does not exist yet.
	ErrFutureRevision = errors.New("required revision is a future revision")
	// ErrKeyNotFound means that a put with IgnoreValue or IgnoreLease names a missing key.
	ErrKeyNotFound = errors.New("key not found")
	// ErrLeaseNotFound means that the lease does not exist or has expired.
	ErrLeaseNotFound = errors.New("requested lease not found")
	// ErrLeaseExists means that a lease with the requested ID already exists.
	ErrLeaseExists = errors.New("lease already exists")
	// ErrTooManyRequests means that a bounded queue is full. The request had no effect and may be
	// retried later.
	ErrTooManyRequests = errors.New("too many requests")
	// ErrTimeout means that the request timed out. It may or may not take effect.
	ErrTimeout = errors.New("request timed out")
	// ErrNoLeader means that the cluster currently has no leader. The request had no effect.
	ErrNoLeader = errors.New("no leader")
	// ErrNoSpace means that a member is out of space. Deletes and compaction still work.
	ErrNoSpace = errors.New("the store has no space left")
	// ErrStopped means that the member is shutting down.
	ErrStopped = errors.New("server stopped")
)
