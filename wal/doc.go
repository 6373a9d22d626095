// Package wal is the write-ahead log of one raft member. It stores the member's entries and hard
// states on disk, in the order in which raft produced them.
//
// [Open] returns a [Log] together with its contents ([Recovered]). [Log.Append] stages changes in
// memory, and [Log.Sync] makes them durable together with one write and one fdatasync, regardless
// of their size.
//
// Guarantees:
//
//  1. Everything staged before a successful Sync is recovered by every later Open.
//  2. The changes of one Sync are atomic: all are recovered or none. After a crash, the last Sync,
//     if it had not returned, may or may not be recovered.
//  3. Corrupt bytes are never returned as data. A record that was torn by a crash is truncated, and
//     corruption before it is reported as a [CorruptError]. docs/reference/format/wal.md explains how the two
//     are distinguished.
//  4. The first disk error is permanent: every later call returns it, so that nothing is
//     acknowledged that may not be on disk. Reopening the log determines what was written.
//
// The package does not manage snapshots. The caller uses [Log.Trim] to discard entries that a
// snapshot covers, and [Log.Reset] to restart the log after receiving one.
//
// record.go and replay.go are pure: they decode bytes into changes, and replay changes into the
// recovered state. segment.go names, writes and reads the files, load.go recovers the log at Open,
// synced.go records the synced position, and log.go has Log itself.
package wal
