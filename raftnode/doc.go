// Package raftnode replicates a state machine across the members of a cluster. It drives
// go.etcd.io/raft/v3 over a log, a state machine and a transport.
//
// A Node is one running member. Callers use Propose to write, ReadIndex before a linearizable local
// read, ChangeMembers and TransferLeadership. A Node is built on Core, a pure state machine that
// makes every decision and does no I/O, and on Storage, which performs the disk operations. The
// simulator runs a Node on its own network, clock and scheduler (see Simulation).
//
// Guarantees:
//
//   - Propose returns a result only after a quorum has the command on disk and this member has
//     applied it. A command is applied at most once. One that was lost in a leader change is
//     retried automatically.
//   - After ReadIndex returns, this member's state machine contains every command whose Propose had
//     returned, on any member, before the call.
//   - All members apply the same commands in the same order.
//   - If a member's disk fails, its log has lost entries or it is removed, it stops with an error
//     that names the cause and acknowledges nothing further.
//   - A member whose disk hangs or crawls does not hold up a quorum of others. As the leader it
//     transfers leadership after one election timeout, and Status.Disk reports the fault.
//   - Every queue is bounded. Beyond Config.MaxPending the caller gets kv.ErrTooManyRequests.
//     Messages to a slow member are dropped, and raft resends them.
//
// # The path of a command
//
//	Propose -> Core: waits while an entry is being written, then joins the next entry
//	        -> the entry is sent to the followers and, in parallel,
//	        -> append loop: written to the log, one fsync for all queued appends (group commit)
//	        -> a quorum has acknowledged it: committed
//	        -> apply loop: StateMachine.Apply, and the result is returned to the caller
//
// # Concurrency: flat combining
//
// Unlike raft.Node, a Node has no goroutine that owns the raft state, because waking one costs more
// than a typical raft step. It uses flat combining instead. An input to the Core, such as a
// message, a tick, a proposal or finished disk I/O, is a closure called a step. A goroutine adds
// its step to a queue and tries to take the lock on the Core. If it gets the lock it becomes the
// combiner: it runs all queued steps, including those of other goroutines, and dispatches the
// resulting Ready. Otherwise it returns at once and leaves its step to the combiner.
//
// For example, the transport delivers a MsgAppResp and becomes the combiner. Meanwhile the append
// loop queues "entry 7 is durable" and the clock queues a tick. Both fail to take the lock and
// carry on. The transport's goroutine unlocks, sees the two steps, locks again and runs both with a
// single Ready. No goroutine was blocked or woken to step raft.
//
// Steps run one at a time in queue order, but on any goroutine, so they must not block.
// Node.combine explains why no step is left behind, and the type steps explains which ones may be
// deferred.
//
// # Snapshots
//
// The in-memory log is bounded. A follower that needs older entries is sent a snapshot of the
// current state machine. The log on disk is trimmed after each full snapshot file. Storage
// documents the order in which the snapshot file, the log and the state machine change, and the
// recovery from a crash at each point.
//
// Other packages define the on-disk formats (wal, snapshot), the meaning of commands (store), and
// the members' identities and addresses (etcd).
package raftnode
