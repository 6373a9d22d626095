// Package rpc serves the etcd v3 API on a member: the gRPC services KV, Watch, Lease, Cluster,
// Maintenance, Auth, Lock and Election, with etcd's messages, validation and error codes. On the
// same port it serves HTTP: the same services as JSON, /health, /livez, /readyz, /version and
// /metrics.
//
// New creates a Server and Run serves its ports. convert.go converts messages to api/kv values,
// errors.go converts errors to gRPC statuses, and validate.go rejects the requests that etcd
// rejects before they reach its store. Package etcd implements the semantics of each call.
// docs/reference/etcd.md lists the differences from etcd.
//
// # The asynchronous fast path
//
// On the regular path, each call gets a goroutine, is decoded into generated messages, passes the
// interceptors and blocks in a method of etcd.Member. With the wire transport, the most frequent
// calls (Range, Put, DeleteRange, Txn, LeaseGrant, LeaseRevoke and LeaseKeepAlive) skip all of
// that. An inline handler in fastpath.go decodes the request on the connection's reader goroutine
// and submits it with a completion callback. The handler declines anything unusual, such as a
// request with credentials or an invalid one, and the call then takes the regular path.
//
// The fast path batches at both ends. This is the path of a Put:
//
//	reader goroutine, one per connection
//	  for each buffered request:
//	    wire.Direct -> fastPut -> Member.Submit -> raftnode.Node.Submit      only queues it
//	  before the next read from the socket:
//	    wire.Config.Handled -> Member.Flush -> raftnode.Node.Flush           starts the batch
//	                                   |
//	                                   v
//	raftnode: one entry and one fsync for the batch, acknowledged by a quorum
//	                                   |
//	                                   v
//	apply loop, after applying the entry
//	  raftnode.Config.Together -> Member.batchResponses -> wire.Server.Together
//	    for each request: callback -> wire.Call.Answer                       only buffers it
//	    at the end: one write per connection
//
// The last step is write coalescing. Only raftnode knows where a batch of completions begins and
// ends, and only wire owns the sockets, so Member.SetResponseBatcher connects the two. Linearizable
// reads (Member.RangeAsync) and lease renewals (Member.Renew) complete in batches in the same way,
// on other goroutines. A response that is ready immediately (Member.TryRange, Member.TryRenew) is
// written by the reader before it blocks.
//
// Inline handlers and write callbacks must not block: the former would stall every call on the
// connection, and the latter the apply loop.
package rpc
