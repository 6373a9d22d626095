package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Archive is one cluster's backup, as of the time when the target was listed.
type Archive struct {
	Name      string     // starts with the creation time, so that names sort by age
	Snapshots []Snapshot // ascending
	// Epoch is the revision at which an operator has restored or recovered the cluster, or 0.
	Epoch uint64

	log         []segment         // ascending by first index
	checkpoints []checkpoint      // ascending by time
	delayed     map[uint64]Object // markers of delayed batches, by the batch's first index
	target      *timeoutTarget
}

// Snapshot is a full copy of the state.
type Snapshot struct {
	Object
	Index, Term uint64
}

// segment is an object that holds part of the log. Segments may overlap: two leaders may have
// written the same entries, and small segments are merged into a large one before they are deleted.
type segment struct {
	Object
	first, last uint64
}

// checkpoint is an empty object which records that, at a time, the archive was complete and ended
// at an index. It distinguishes an idle cluster from one whose backups stopped, and reveals the
// loss of the last segments.
type checkpoint struct {
	Object
	time  time.Time
	index uint64
}

// Object names. Each starts with the archive's name.
const (
	snapshotName   = "%s/snapshot/%016x-%016x"   // index, term
	segmentName    = "%s/log/%016x-%016x-%016x"  // first index, last index, term of the last entry
	checkpointName = "%s/checkpoint/%016x-%016x" // Unix time in nanoseconds, index
	// An empty object with this name marks a delayed batch: one whose entries may have been applied
	// long before its timestamp, because the target or the leader was down.
	delayedName = "%s/delayed/%016x" // first index
	epochName   = "%s/epoch/%016x"   // an empty object; see Archive.Epoch
)

// Archives returns all archives on a target, the newest last.
func Archives(ctx context.Context, t Target) ([]*Archive, error) {
	target := withTimeouts(t)
	objects, err := target.list(ctx, "")
	if err != nil {
		return nil, err
	}
	return sortArchives(target, objects), nil
}

// OpenArchive returns the archive with the given name, which is empty if the target has no such
// archive. Unlike Archives, it needs no access to other clusters' archives.
func OpenArchive(ctx context.Context, t Target, name string) (*Archive, error) {
	return openArchive(ctx, withTimeouts(t), name)
}

func openArchive(ctx context.Context, t *timeoutTarget, name string) (*Archive, error) {
	objects, err := t.list(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, a := range sortArchives(t, objects) {
		if a.Name == name {
			return a, nil
		}
	}
	return &Archive{Name: name, target: t}, nil
}

// sortArchives groups objects by archive. It ignores those with any other name.
func sortArchives(t *timeoutTarget, objects []Object) []*Archive {
	slices.SortFunc(objects, func(a, b Object) int { return cmp.Compare(a.Name, b.Name) })
	archives := map[string]*Archive{}
	for _, o := range slices.Compact(objects) {
		name, rest, _ := strings.Cut(o.Name, "/")
		a := archives[name]
		if a == nil {
			a = &Archive{Name: name, target: t, delayed: map[uint64]Object{}}
		}
		kind, numbers, _ := strings.Cut(rest, "/")
		switch n := parseNumbers(numbers); {
		case kind == "snapshot" && len(n) == 2:
			a.Snapshots = append(a.Snapshots, Snapshot{o, n[0], n[1]})
		case kind == "log" && len(n) == 3 && n[0] <= n[1]:
			a.log = append(a.log, segment{o, n[0], n[1]})
		case kind == "checkpoint" && len(n) == 2:
			a.checkpoints = append(a.checkpoints, checkpoint{o, time.Unix(0, int64(n[0])), n[1]})
		case kind == "delayed" && len(n) == 1:
			a.delayed[n[0]] = o
		case kind == "epoch" && len(n) == 1:
			a.Epoch = n[0]
		default:
			continue
		}
		archives[name] = a
	}
	return slices.SortedFunc(maps.Values(archives), func(a, b *Archive) int { return cmp.Compare(a.Name, b.Name) })
}

// parseNumbers parses 16-digit hexadecimal numbers separated by dashes. It returns nil for any
// other text.
func parseNumbers(text string) []uint64 {
	var numbers []uint64
	for digits := range strings.SplitSeq(text, "-") {
		n, err := strconv.ParseUint(digits, 16, 64)
		if err != nil || len(digits) != 16 {
			return nil
		}
		numbers = append(numbers, n)
	}
	return numbers
}

// cover returns the fewest segments that continue the log after an index without a gap, and the
// last index that they reach.
func cover(log []segment, after uint64) ([]segment, uint64) {
	var chosen []segment
	reached := after
	for i := 0; i < len(log); {
		best := -1
		for ; i < len(log) && log[i].first <= reached+1; i++ {
			if log[i].last > reached && (best < 0 || log[i].last > log[best].last) {
				best = i
			}
		}
		if best < 0 {
			break
		}
		chosen, reached = append(chosen, log[best]), log[best].last
	}
	return chosen, reached
}

// lastIndex returns the highest index that any object name mentions. The cluster got at least that
// far, so an earlier state is not the newest one.
func (a *Archive) lastIndex() uint64 {
	var last uint64
	for _, s := range a.Snapshots {
		last = max(last, s.Index)
	}
	for _, s := range a.log {
		last = max(last, s.last)
	}
	for _, c := range a.checkpoints {
		last = max(last, c.index)
	}
	return last
}

// lastCheckpoint returns the zero checkpoint if there is none.
func (a *Archive) lastCheckpoint() checkpoint {
	if len(a.checkpoints) == 0 {
		return checkpoint{}
	}
	return a.checkpoints[len(a.checkpoints)-1]
}

// Bytes returns the size of the archive.
func (a *Archive) Bytes() int64 {
	var sum int64
	for _, s := range a.Snapshots {
		sum += s.Bytes
	}
	for _, s := range a.log {
		sum += s.Bytes
	}
	return sum
}

// Gap is a missing range of the log between two snapshots.
type Gap struct{ After, Before uint64 }

// Gaps returns the missing ranges between the first and the last snapshot. It looks only at object
// names. Verify finds out whether the log after the last snapshot is complete.
func (a *Archive) Gaps() []Gap {
	var gaps []Gap
	for i := 1; i < len(a.Snapshots); i++ {
		if _, reached := cover(a.log, a.Snapshots[i-1].Index); reached < a.Snapshots[i].Index {
			gaps = append(gaps, Gap{reached, a.Snapshots[i].Index})
		}
	}
	return gaps
}

// errMissing describes the entries that follow an index but are not in the archive.
func errMissing(after uint64) error { return fmt.Errorf("log entry %d is missing", after+1) }
