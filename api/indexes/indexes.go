// Package indexes implements the sets of completion indexes that an Indexed Job records as
// "0,3-5,7". The cost of a Set depends on its number of ranges, not of indexes.
package indexes

import (
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
)

// Set is a list of ascending, non-adjacent ranges. It is immutable: no method modifies it.
type Set []span

type span struct{ first, last int }

// Parse parses a set whose indexes must be below end. Its error messages are those of Kubernetes.
func Parse(text string, end int) (Set, error) {
	if text == "" {
		return nil, nil
	}
	var s Set
	previous := -1
	for fragment := range strings.SplitSeq(text, ",") {
		if strings.Count(fragment, "-") > 1 {
			return nil, fmt.Errorf("the fragment %q violates the requirement that an index interval can have at most two parts separated by '-'", fragment)
		}
		first := end
		for digits := range strings.SplitSeq(fragment, "-") {
			n, err := strconv.Atoi(digits)
			switch {
			case err != nil:
				return nil, fmt.Errorf("cannot convert string to integer for index: %q", digits)
			case n >= end:
				return nil, fmt.Errorf("too large index: %q", digits)
			case n <= previous:
				return nil, fmt.Errorf("non-increasing order, previous: %d, current: %d", previous, n)
			}
			first, previous = min(first, n), n
		}
		s = extend(s, span{first, previous})
	}
	return s, nil
}

// extend appends a range, or merges it into the last one. It must not begin before the last one.
func extend(s Set, next span) Set {
	if n := len(s); n > 0 && next.first <= s[n-1].last+1 {
		s[n-1].last = max(s[n-1].last, next.last)
		return s
	}
	return append(s, next)
}

// String returns the format that Parse reads. Two adjacent indexes are written as "1,2", not as a
// range.
func (s Set) String() string {
	parts := make([]string, len(s))
	for i, r := range s {
		switch r.last - r.first {
		case 0:
			parts[i] = strconv.Itoa(r.first)
		case 1:
			parts[i] = fmt.Sprintf("%d,%d", r.first, r.last)
		default:
			parts[i] = fmt.Sprintf("%d-%d", r.first, r.last)
		}
	}
	return strings.Join(parts, ",")
}

// Len is the number of indexes.
func (s Set) Len() (n int) {
	for _, r := range s {
		n += r.last - r.first + 1
	}
	return n
}

// First returns the smallest index. The set must not be empty.
func (s Set) First() int { return s[0].first }

// Has reports whether an index is in the set.
func (s Set) Has(index int) bool { return s.Skip(index) != index }

// Skip returns the next absent index: the smallest one at or above index that is not in the set.
func (s Set) Skip(index int) int {
	if i := sort.Search(len(s), func(i int) bool { return s[i].last >= index }); i < len(s) && s[i].first <= index {
		return s[i].last + 1
	}
	return index
}

// With returns the union of the set and more indexes.
func (s Set) With(more ...int) (union Set) {
	all := slices.Clone(s)
	for _, index := range more {
		all = append(all, span{index, index})
	}
	slices.SortFunc(all, func(a, b span) int { return a.first - b.first })
	for _, r := range all {
		union = extend(union, r)
	}
	return union
}

// Below returns the indexes that are below end.
func (s Set) Below(end int) Set { return s.Common(Set{{0, end - 1}}) }

// Common returns the intersection of two sets.
func (s Set) Common(t Set) (both Set) {
	for len(s) > 0 && len(t) > 0 {
		if s[0].last > t[0].last {
			s, t = t, s
		}
		if first := max(s[0].first, t[0].first); first <= s[0].last {
			both = append(both, span{first, s[0].last})
		}
		s = s[1:]
	}
	return both
}
