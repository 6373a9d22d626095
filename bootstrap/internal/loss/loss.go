// Package loss is the account of what a command deletes or strands and that nothing can derive
// again. `reset`, `down`, `remove`, `cluster apply` and `init --restore` print it before they act.
// [OnDisk] takes it from a host's files, and [ByNode] from the API, which also works for a dead host.
package loss

import (
	"fmt"
	"io"
	"slices"
)

// Kind is a kind of data.
type Kind string

// The kinds.
const (
	Volume Kind = "volume" // a persistent volume, or a snapshot of one
	Backup Kind = "backup" // an archive or a snapshot file of the store
	Store  Kind = "store"  // a master's copy of the data, or one that a recovery has set aside
	Keys   Kind = "keys"
)

// Item is one thing that can be lost.
type Item struct {
	Kind Kind
	Text string
	Path string `json:",omitempty"` // of a backup
}

// Account lists items.
type Account []Item

// Split returns the items of the given kinds, and the others.
func (a Account) Split(kinds ...Kind) (of, others Account) {
	for _, item := range a {
		if slices.Contains(kinds, item.Kind) {
			of = append(of, item)
		} else {
			others = append(others, item)
		}
	}
	return of, others
}

// Has reports whether there is an item of a kind.
func (a Account) Has(kind Kind) bool {
	return slices.ContainsFunc(a, func(item Item) bool { return item.Kind == kind })
}

// Print writes a heading and a line for each item, if there is any.
func (a Account) Print(w io.Writer, heading string) {
	if len(a) > 0 {
		fmt.Fprintln(w, heading)
	}
	for _, item := range a {
		fmt.Fprintln(w, " ", item.Text)
	}
}

// KeptDir, in a state directory, takes the backups out of the directories that are deleted.
const KeptDir = "kept-backups"
