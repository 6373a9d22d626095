// Package store is the replicated state machine: a multi-version (MVCC) key-value store with
// watches and leases. It has the semantics of etcd v3 and uses the types of api/kv.
//
// One goroutine passes the entries of the raft log to Store.Apply, one at a time. The other methods
// may be called from any goroutine: Range reads at a revision, Watch follows changes, and Snapshot
// and Restore transfer the whole state to another member.
//
// # Guarantees
//
//  1. Determinism: members that applied the same entries hold the same bytes, return the same
//     results and have the same Hash.
//  2. An entry is applied atomically, even across a crash. After a crash the store may be at an
//     earlier entry (Applied), and the log is replayed from there. Durable returns the index up to
//     which a replay is never needed.
//  3. A reader sees a consistent view of one revision and never waits for Apply.
//  4. A watcher sees every change to its span once and in order, or gets an error.
//
// # Design
//
// The database on disk is Pebble, with its own write-ahead log disabled. It holds the history keyed
// by revision, so writes are appends. In memory, package index maps each key to the revisions of
// its versions, package cache holds recently used values, and package watch tracks the watchers.
// Once an entry is in the database, a new immutable view is published to readers with one atomic
// store.
//
// Compaction immediately advances the compact revision, called the floor in this package, below
// which nothing can be read. A background garbage collector, the sweeper, then deletes the
// unreachable versions.
//
// Other packages handle the raft log and its durability, which member may propose what, and when a
// lease expires (package lease has the clock for that).
package store
