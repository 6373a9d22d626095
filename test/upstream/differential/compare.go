package differential

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Compare returns one line for each difference between our response and the reference's.
func Compare(ours, theirs *Answer) []string {
	var lines []string
	if ours.Code != theirs.Code {
		lines = append(lines, fmt.Sprintf("code: %d, not %d", ours.Code, theirs.Code))
	}
	if ours.NoOp != theirs.NoOp {
		lines = append(lines, fmt.Sprintf("no-op: %v, not %v", ours.NoOp, theirs.NoOp))
	}
	for _, w := range theirs.Warnings {
		if !slices.Contains(ours.Warnings, w) {
			lines = append(lines, "warning lacks: "+w)
		}
	}
	for _, w := range ours.Warnings {
		if !slices.Contains(theirs.Warnings, w) {
			lines = append(lines, "warning has: "+w)
		}
	}
	return append(lines, differ("", ours.Body, theirs.Body)...)
}

func differ(path string, ours, theirs any) []string {
	if reflect.DeepEqual(ours, theirs) {
		return nil
	}
	a, ok1 := ours.(object)
	b, ok2 := theirs.(object)
	if ok1 && ok2 {
		keys := maps.Clone(a)
		maps.Copy(keys, b)
		var lines []string
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			mine, has := a[key]
			other, had := b[key]
			switch {
			case !has:
				lines = append(lines, path+"."+key+" lacks: "+short(other))
			case !had:
				lines = append(lines, path+"."+key+" has: "+short(mine))
			default:
				lines = append(lines, differ(path+"."+key, mine, other)...)
			}
		}
		return lines
	}
	x, ok1 := ours.([]any)
	y, ok2 := theirs.([]any)
	if ok1 && ok2 && strings.HasSuffix(path, ".causes") {
		return lacks(path, x, y)
	}
	if ok1 && ok2 && len(x) == len(y) {
		var lines []string
		for i := range x {
			lines = append(lines, differ(fmt.Sprintf("%s[%d]", path, i), x[i], y[i])...)
		}
		return lines
	}
	return []string{path + ": " + short(ours) + ", not " + short(theirs)}
}

// lacks compares lists whose order does not matter.
func lacks(path string, ours, theirs []any) (lines []string) {
	in := func(list []any, item any) bool {
		return slices.ContainsFunc(list, func(other any) bool { return reflect.DeepEqual(item, other) })
	}
	for _, item := range theirs {
		if !in(ours, item) {
			lines = append(lines, path+" lacks: "+short(item))
		}
	}
	for _, item := range ours {
		if !in(theirs, item) {
			lines = append(lines, path+" has: "+short(item))
		}
	}
	if len(lines) == 0 {
		lines = append(lines, fmt.Sprintf("%s: %d, not %d", path, len(ours), len(theirs)))
	}
	return lines
}

func short(value any) string {
	const longest = 300
	s := text(value)
	if len(s) > longest {
		s = s[:longest] + "..."
	}
	return s
}
