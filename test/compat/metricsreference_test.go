//go:build compat

package compat

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"

	"github.com/xebec-io/xebec/internal/testing/manualtest"
)

// metricSections are the headings, with the top-level packages of each. The last takes the rest.
var metricSections = []struct {
	title    string
	packages []string
}{
	{"Store", []string{"etcd", "raftnode", "store", "wal", "snapshot", "backup"}},
	{"API server", []string{"apiserver"}},
	{"Controllers and scheduler", []string{"controllers", "scheduler"}},
	{"Node", []string{"kubelet", "proxy", "network"}},
	{"Masters and nodes", nil},
}

// checkMetricsReference compares docs/reference/metrics.md with the metrics that the packages define.
func checkMetricsReference(t *testing.T, all []*packages.Package) {
	metrics, _ := metricNames(all)
	var text string
	for _, section := range metricSections {
		text += "\n## " + section.title + "\n\n| metric | type | meaning |\n| --- | --- | --- |\n"
		for _, name := range slices.Sorted(maps.Keys(metrics)) {
			m := metrics[name]
			top, _, _ := strings.Cut(strings.TrimPrefix(m.pkg, "github.com/xebec-io/xebec/"), "/")
			if section.packages != nil && !slices.Contains(section.packages, top) {
				continue
			}
			if m.help == "" {
				t.Errorf("the metric %s has no constant help text", name)
			}
			text += fmt.Sprintf("| `%s` | %s | %s |\n", name, m.kind, m.help)
			delete(metrics, name)
		}
	}
	manualtest.Generated(t, "docs/reference/metrics.md", "metrics", text)
}
