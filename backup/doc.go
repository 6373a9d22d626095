// Package backup continuously archives a cluster to external storage and finds the state at any
// past moment in the archive (point-in-time recovery).
//
// Each member runs an [Archiver]. An [Archive] is one cluster's backup on a [Target]: full
// snapshots, and the raft log since the first of them in segments. Only the leader writes, several
// times a second. A new leader learns from the object names where the log ends and continues there.
// The entries are committed, so two leaders that overlap for a moment write the same entries.
//
// Guarantees:
//
//  1. Every snapshot and segment is read back after it is written, and its checksums are verified
//     whenever it is read.
//  2. While [Status].Verified is true, an intact snapshot and a gapless log cover every write that
//     was acknowledged more than Status.Lag ago. Later damage is noticed by the next audit if an
//     object disappears or changes its size. Other damage is noticed, or made irrelevant by a new
//     snapshot, within Config.SnapshotInterval.
//  3. [Archive.Find] falls back to an older snapshot if one is damaged. It fails if the archive
//     cannot produce the requested moment, and never substitutes an earlier one.
//  4. An Archiver deletes objects only from its own cluster's archive.
//  5. Every call to the target has a timeout, and the cluster never waits for the target.
//  6. A cluster whose data was rolled back or copied starts a new archive (fork.go).
//
// Times come from the leader's clock when it saw the entries applied. They are stored next to the
// entries and are not part of the replicated state.
//
// Package etcd replays the entries (etcd.Restore), package target implements the targets, and
// docs/reference/format/backup.md describes the object names and formats.
package backup
