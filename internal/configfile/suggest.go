package configfile

import (
	"fmt"
	"slices"
	"strings"
)

// checkKey rejects an unknown key, and suggests the nearest known one.
func checkKey(key string, known []string) error {
	if slices.Contains(known, key) {
		return nil
	}
	normalize := strings.NewReplacer("-", "", "_", "")
	typed := normalize.Replace(strings.ToLower(key))
	best, limit := "", min(len(typed)/3+1, 8)
	for _, name := range known {
		if d := distance(typed, normalize.Replace(name)); d <= limit {
			best, limit = name, d-1
		}
	}
	if best != "" {
		return fmt.Errorf("unknown key %.100q: did you mean %q?", key, best)
	}
	return fmt.Errorf("unknown key %.100q: the keys are the flags of `xebec init --help`, without the dashes in front", key)
}

// distance is the Levenshtein distance.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			if a[i] != b[j] {
				diagonal++
			}
			diagonal, row[j+1] = row[j+1], min(diagonal, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
