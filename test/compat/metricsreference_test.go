//go:build compat

package compat

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

const metricsFile = "../../docs/reference/metrics.md"

var rewriteReference = flag.Bool("rewrite-reference", false, "rewrite "+metricsFile)

const metricsIntroduction = `<!-- Generated from the source by "make generate". DO NOT EDIT. -->

# Metrics

Each process serves Prometheus metrics at /metrics: a master on its API port and on its store's client port,
a node on port 10250, and "xebec store" on its client and metrics URLs. Metrics that exist in etcd or Kubernetes have
the same names here. One with labels appears after the first event that it counts. The metrics of the Go runtime
and the process are not listed. Those of containers, pods, machines and probes are at [other paths](../operate/nodes.md#statistics).
`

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
	text := strings.ReplaceAll(metricsIntroduction, `"`, "`")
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
	if *rewriteReference {
		if err := os.WriteFile(metricsFile, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(metricsFile); string(got) != text {
		t.Errorf("%s is out of date (%v): run make generate", metricsFile, err)
	}
}
