// Package repository keeps the backups of one claim on a backup target.
//
// A backup is a [Manifest] that names a chain of patches of package tree: a full one, and those that
// followed it. Each patch is cut into content-defined chunks, which are compressed, encrypted, and
// named by a keyed hash. A new chain therefore stores only what no other backup has.
//
// Guarantees:
//
//  1. Every object is read back after it is written. A chunk that a new patch shares with an older one
//     is read too, and replaced if it is damaged.
//  2. A manifest is written after its chunks and deleted before them, so a crash leaves at most unused
//     chunks, which [Repository.Collect] removes.
//  3. No chunk is deleted while it is unknown which ones a manifest needs.
//
// Callers serialize the writes to one repository. docs/reference/format/volume-backups.md has the
// format.
package repository
