//go:build differential

package differential

import (
	"slices"
	"testing"
)

// unexplained returns the differences for which none of the reasons holds, and counts the others.
// Unlike Explain it takes each line separately, since one document differs for several reasons.
func unexplained(reasons []*Reason, counts map[*Reason]int, name string, lines []string) (rest []string) {
	for _, line := range lines {
		i := slices.IndexFunc(reasons, func(r *Reason) bool { return r.request.MatchString(name) && r.line.MatchString(line) })
		if i < 0 {
			rest = append(rest, name+": "+line)
		} else {
			counts[reasons[i]]++
		}
	}
	return rest
}

// logReasons logs how many differences each reason explains, and fails for one that explains none.
func logReasons(t *testing.T, reasons []*Reason, counts map[*Reason]int) {
	t.Helper()
	for _, reason := range reasons {
		if t.Logf("| %d | %s |", counts[reason], reason.Why); counts[reason] == 0 && !reason.Seldom {
			t.Error("nothing differs for that reason any more")
		}
	}
}
