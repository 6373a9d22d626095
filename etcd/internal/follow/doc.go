// Package follow keeps a store identical to another one, its source, and takes over from it.
//
// The leader runs a Follower on one goroutine. It copies a snapshot, and then the events of a watch,
// into the raft log as commands that carry the source's revisions. Its proposals are valid only in
// its own term, and all progress is in the replicated state, so the next leader continues from there.
//
// # Guarantees
//
//  1. Every revision that can be read was a state of the source.
//  2. A source that has lost history, or another cluster at its address, causes no deletion here,
//     as long as its revision, its ID, its number of keys or its snapshot reveals it.
//  3. Unless the operator declares the source lost, the store opens for writes only after the source
//     has rejected a write, and only with all that the source had then.
//
// # The fence
//
// A CORRUPT alarm makes an etcd reject writes, lease grants and lease expiry. It is replicated and
// survives restarts. Each attempt at a promotion raises it for a member ID of its own, which it has
// recorded before. A session lifts the fences of earlier attempts once it has committed an entry,
// because their promotion can then no longer commit. A delayed request of a former leader therefore
// never lifts the fence that a promotion relies on.
//
// The fence does not stop lease renewals, reads, or changes to users.
package follow
