package auth

import (
	"bytes"
	"slices"
	"sort"

	"github.com/xebec-io/xebec/api/kv"
)

// spans is a set of keys, as sorted intervals that neither overlap nor touch. A span of keys is
// therefore in the set if and only if it lies within one interval.
type spans []interval

// interval is the half-open range of keys [begin, end). A nil end is above every key.
type interval struct{ begin, end []byte }

func newInterval(s kv.Span) interval {
	switch {
	case s.Single():
		return interval{s.Key, append(bytes.Clone(s.Key), 0)}
	case s.Unbounded():
		return interval{s.Key, nil}
	default:
		return interval{s.Key, s.End}
	}
}

// newSpans merges intervals, which may be in any order.
func newSpans(list []interval) spans {
	slices.SortFunc(list, func(a, b interval) int { return bytes.Compare(a.begin, b.begin) })
	var set spans
	for _, next := range list {
		if len(set) == 0 || !reaches(set[len(set)-1].end, next.begin) {
			set = append(set, next)
			continue
		}
		if last := &set[len(set)-1]; last.end != nil && reaches(next.end, last.end) {
			last.end = next.end
		}
	}
	return set
}

// reaches reports whether an interval that ends at end extends at least to limit.
func reaches(end, limit []byte) bool { return end == nil || bytes.Compare(end, limit) >= 0 }

// covers reports whether every key of s is in the set. As in etcd, a span whose end is not above
// its key stands for that key alone.
func (set spans) covers(s kv.Span) bool {
	i := sort.Search(len(set), func(i int) bool { return bytes.Compare(set[i].begin, s.Key) > 0 }) - 1
	if i < 0 || set[i].end != nil && bytes.Compare(s.Key, set[i].end) >= 0 {
		return false
	}
	switch {
	case s.Single():
		return true
	case s.Unbounded():
		return set[i].end == nil
	default:
		return reaches(set[i].end, s.End)
	}
}
