// Package tree finds what has changed in a volume's files, and repeats those changes in a copy. It
// is the one mechanism behind backups, restores, moves and standby copies.
//
// A tree is a directory, or the single file of a block volume. [Diff] compares it with a listing,
// which has the names, change times and block hashes of an earlier state. It writes a patch and the
// next listing. [Apply] turns a copy that matches the first listing into one that matches the
// second. That holds even if the tree changes during Diff, so a long pass over a live tree can be
// followed by a short one over a frozen tree, as in the pre-copy migration of virtual machines.
//
// Owners, modes, times, links, extended attributes and holes are kept. Neither side is trusted:
// containers may change a tree while it is read, and a patch may come from a compromised node.
// Both are confined to the tree. docs/reference/format/volume-backups.md has the format.
package tree
