// Package changelog keeps an undo log of API objects in the store: for each change its time, its
// user and the before image, which is the stored value that it replaced. The state after a change is
// the before image of the next one, or the current object.
//
// A change passes through two forms:
//
//  1. The transaction that writes an object also puts a small journal record (see [Record]). The
//     before image is still in the store's own history, one revision earlier.
//  2. [Log.Archive] moves records, with their images, into compressed segments. The store keeps
//     every key in memory, so a key for each change would be too expensive.
//
// A [Stream] is the changes of one resource in one namespace. That is the unit of authorization and
// of encryption, and no segment spans two. A segment's key describes its content, so readers and
// retention choose segments without reading a value. A [View] reads both forms at one revision.
//
// The log guarantees:
//
//  1. A change and its record are committed together, and a view has each change once.
//  2. Whatever is dropped after [View.Begins] leaves a [Gap] or an entry without an image, so a
//     reader never takes a later state for an earlier one.
//  3. Any number of masters may maintain it. Each of their transactions is a compare-and-swap on one
//     key, and the loser starts again.
//
// docs/reference/format/history.md has the keys and values.
package changelog
