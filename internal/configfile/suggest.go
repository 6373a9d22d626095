package configfile

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// k3sKeys has the settings whose names in k3s are too different for a suggestion by spelling.
var k3sKeys = map[string]string{
	"node-name": "name", "node-ip": "address", "advertise-address": "address", "service-cidr": "service-cluster-ip-range",
	"flannel-backend": "network", "disable-agent": "no-node", "private-registry": "registry-mirror",
	"etcd-snapshot-dir": "backup", "etcd-s3": "backup", "etcd-snapshot-retention": "backup-keep",
}

// UnknownKey describes a key that is not known. It suggests the nearest known key, or gives the hint.
func UnknownKey(key *yaml.Node, known []string, hint string) error {
	fold := func(name string) string { return strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name)) }
	if strings.ContainsAny(key.Value, nonBreakingSpaces) {
		return fmt.Errorf("line %d %w", key.Line, errNonBreakingSpace)
	}
	// "secret:abc", without a space, is one key. What follows the colon must stay out of the log.
	name, _, joined := strings.Cut(key.Value, ":")
	if joined {
		return fmt.Errorf("line %d: the colon after %.100q needs a space after it", key.Line, name)
	}
	typed := fold(name)
	limit := min(len(typed)/3+1, 8)
	for _, name := range known {
		if d := distance(typed, fold(name)); d <= limit {
			hint, limit = fmt.Sprintf("did you mean %q?", name), d-1
		}
	}
	if own := k3sKeys[name]; slices.Contains(known, own) {
		hint = fmt.Sprintf("did you mean %q?", own)
	} else if strings.HasSuffix(name, "-arg") && slices.Contains(known, "max-pods") {
		hint = "write each flag as a key of its own, such as `max-pods: 200`"
	}
	return fmt.Errorf("line %d: unknown key %.100q: %s", key.Line, name, hint)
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
