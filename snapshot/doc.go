// Package snapshot stores full snapshots of a member's state machine as files, and defines their
// stream format, which is also used to send them between members.
//
// [Dir] is the directory of a member's snapshots. [Writer] and [Reader] encode and decode a stream.
// The content is opaque to this package, which adds the snapshot's position in the raft log
// ([Meta]) and checksums.
//
// Guarantees:
//
//  1. A Reader returns only bytes that passed their block's checksum, and returns io.EOF only after
//     verifying that the whole stream is complete and in order.
//  2. A snapshot returned by [Dir.Create] or [Dir.Receive] is durable, and has been read back and
//     verified. Older snapshots are removed only after that.
//  3. A crash at any point leaves the existing snapshots and possibly the new one, but never a
//     partial snapshot.
//
// docs/reference/format/snapshot.md describes the format.
package snapshot
