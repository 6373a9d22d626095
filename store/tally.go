package store

import (
	"iter"
	"slices"

	"github.com/xebec-io/xebec/store/index"
)

// tally finds the garbage in a stretch of the history. Where most changes were replaced, as in a store that Kubernetes writes to, it lies in long
// runs, and Pebble deletes a run at the price of one key.
type tally struct {
	changes []index.Revision // all of the stretch, ascending
	dead    []index.Revision // in no order; some are from before the stretch, and those may be gone already
}

// maxTally is how long its lists get, at 16 bytes an entry, before the garbage in them is deleted.
const maxTally = 1 << 20

// full reports whether another step of the sweeper may not fit. A deletion is two entries of dead: itself, and what it replaced.
func (t *tally) full() bool { return max(len(t.changes), len(t.dead))+2*sweepStep > maxTally }

// makeRoom gives a tally that is getting long its full size at once. Go cannot interrupt append while it moves a slice, and with megabytes that kept
// a processor for 50 ms in the benchmark's row "compact 1M old revisions".
func (t *tally) makeRoom() {
	if len(t.changes) >= maxTally/16 && cap(t.changes) < maxTally {
		t.changes = append(make([]index.Revision, 0, maxTally), t.changes...)
		t.dead = append(make([]index.Revision, 0, maxTally), t.dead...)
	}
}

// run is the changes from first to last, of which none is needed.
type run struct{ first, last index.Revision }

// minRun is how many changes a run has at least, unless it is a single one. Every reader of a table pays for each run that is deleted there.
const minRun = 32

// runs goes through the garbage in ascending order. So whatever part of the deletions a crash keeps, a change never goes before the one that it replaced.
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
