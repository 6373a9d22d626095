// Package etcd implements one member of a store cluster. It combines the write-ahead log (wal),
// snapshots (snapshot), the replicated state (store) and raft (raftnode) into a server that behaves
// like etcd.
//
// Open opens or creates a member's data directory, Run participates in the cluster until its
// context is cancelled, and Close releases the files. In between, a Member serves reads,
// transactions, watches, leases and membership changes, using the types of api/kv. It implements
// apiserver/storage.KV, so an API server in the same process can use it directly. Package rpc
// serves it over the network, and package client implements the same KV as a network client.
//
// Guarantees: a write is on disk on a quorum before it is acknowledged. A read that is not marked
// serializable is linearizable: it sees every write that was acknowledged before it began. A watch
// delivers every change once and in order. If a member can no longer provide these guarantees,
// because its disk fails or its data has diverged from the others, Run returns an error that names
// the cause.
//
// The packages below internal hold the parts that need no Member: datadir (the directory's layout
// and its crash-safe changes), expiry (the lease clock), quota (free space), and follow and source
// (copying another store).
//
// Files:
//
//	config.go        configuration and defaults
//	datadir.go       the first start: a new cluster's initial state, or joining
//	join.go          discovery of the cluster by a joining member
//	peerurl.go       comparing and dialing peer URLs
//	peerhttp.go      HTTP on the peer port
//	member.go        Member: lifecycle and status
//	kv.go            reads, transactions and compaction
//	watch.go         watches
//	leaderless.go    logging why a member has no leader
//	async.go         the asynchronous fast path
//	statemachine.go  the store as raft's state machine
//	snapshots.go     the snapshot directory, adapted to raftnode
//	lease.go         leases and their expiry on the leader
//	renew.go         batched lease renewal
//	members.go       membership changes
//	autopilot.go     the autopilot loop: promoting standbys, removing dead voters
//	peerrpc.go       RPCs between members
//	auth.go          authentication and authorization, also on the apply path
//	alarm.go         alarms, and the requests that they block
//	quota.go         raising and clearing the NOSPACE alarm
//	autocompact.go   automatic compaction
//	corruptcheck.go  the corruption check: comparing hashes between members
//	repair.go        repairing a damaged data directory
//	recover.go       forcing a new cluster from a survivor after quorum loss
//	database.go      export to etcd's database file format
//	restore.go       creating a data directory from a database file or a backup
//	follow.go        following another store, and taking over from it
//	archive.go       the member as a source for continuous backup
//	replay.go        replaying a snapshot and log entries without a cluster
//	metrics.go       Prometheus metrics
//	deps.go          interfaces for the dependencies that the simulator replaces
//	simulation.go    a Member driven by the simulator
//	deprecated.go    former names of methods
package etcd
