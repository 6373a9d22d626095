package store

import (
	"iter"
	"slices"

	"github.com/xebec-io/xebec/store/index"
)

// tally collects the garbage in a section of the history. When most changes have been superseded,
// as under a Kubernetes workload, the garbage forms long runs, and Pebble deletes a run with one
// range tombstone at the cost of a single key.
type tally struct {
	changes []index.Revision // all changes in the section, ascending
	dead    []index.Revision // unordered; some precede the section and may already be deleted
}

// maxTally bounds the length of a tally's lists, at 16 bytes per element. When it is reached, the
// collected garbage is deleted.
const maxTally = 1 << 20

// full reports whether another sweeper step might not fit. A deletion adds two elements to dead:
// the tombstone and the version that it replaced.
func (t *tally) full() bool { return max(len(t.changes), len(t.dead))+2*sweepStep > maxTally }

// makeRoom grows a long tally to its full capacity at once. Go cannot preempt append while it
// copies a slice, and with megabytes that held a CPU for 50 ms in the benchmark "compact 1M old
// revisions".
func (t *tally) makeRoom() {
	if len(t.changes) >= maxTally/16 && cap(t.changes) < maxTally {
		t.changes = append(make([]index.Revision, 0, maxTally), t.changes...)
		t.dead = append(make([]index.Revision, 0, maxTally), t.dead...)
	}
}

// run is a range of consecutive changes, from first to last, that are all garbage.
type run struct{ first, last index.Revision }

// minRun is the minimum length of a run of more than one change. Every range tombstone in an
// sstable slows down all of its readers.
const minRun = 32

// runs iterates over the garbage in ascending order. Whatever prefix of the deletions survives a
// crash, a change is therefore never deleted before the version that it replaced.
func (t *tally) runs() iter.Seq[run] {
	return func(yield func(run) bool) {
		slices.SortFunc(t.dead, index.Revision.Compare)
		changes := t.changes
		for dead := slices.Compact(t.dead); len(dead) > 0; {
			for len(changes) > 0 && changes[0].Compare(dead[0]) < 0 {
				changes = changes[1:]
			}
			n := 0
			for n < min(len(changes), len(dead)) && changes[n] == dead[n] {
				n++
			}
			if n < minRun {
				n = 1
			}
			if !yield(run{dead[0], dead[n-1]}) {
				return
			}
			dead = dead[n:]
		}
	}
}
