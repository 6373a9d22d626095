//go:build conformance

package conformance

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// nodeFailuresFile lists the tests of TestNode that are known to fail. Its header describes the format.
const nodeFailuresFile = "testdata/node-failures.txt"

// exclusion leaves out the tests whose name or labels match, because of what they need.
type exclusion struct{ need, pattern string }

var exclusions = []exclusion{
	{"an alpha feature, or a feature gate that is off by default", `\[Feature:OffByDefault\]`},
	{"SSH to the nodes, or a cloud provider", `\[Provider:|\[Feature:(NodeProblemDetector|KubeletCredentialProviders)\]|kubelet host cleanup|Multi-AZ`},
	{"a GPU, or huge pages", `\[Feature:(GPUDevicePlugin|DownwardAPIHugePages)\]`},
	{"a host with AppArmor or SELinux", `AppArmor load|SELinux relabeling`},
	{
		"components with other than their default settings: a rootless kubelet, log queries, a second runtime handler, a low threshold for pod garbage collection",
		`\[Feature:(KubeletInUserNamespace|NodeLogQuery|RuntimeHandler|PodGarbageCollector)\]`,
	},
	{"a dedicated machine: they measure the kubelet's resource usage for 20 minutes", `ResourceUsageTracking\]`},
}

// nodeTest is a test of sig-node or sig-scheduling, or one marked [NodeConformance], that is not a
// conformance test.
type nodeTest struct {
	name     string
	excluded string // the need of the first exclusion that matches
	known    string // why it is known to fail
}

// TestNode runs the node tests on real nodes. It fails if one fails that is not in nodeFailuresFile.
// A known failure may pass, because many are due to the host.
func TestNode(t *testing.T) {
	all := listNodeTests(t)
	pattern, err := regexp.Compile(*focus)
	if err != nil {
		t.Fatal(err)
	}
	hands := map[string][]*nodeTest{}
	for _, test := range all {
		switch {
		case !pattern.MatchString(test.name):
		case test.excluded != "":
			t.Run(test.name, func(t *testing.T) { t.Skip("needs " + test.excluded) })
		default:
			hands[test.cluster()] = append(hands[test.cluster()], test)
		}
	}
	for name, tests := range hands {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var names []string
			for _, test := range tests {
				names = append(names, test.name)
			}
			specs := startReal(t, "--masters=1").e2e(exactly(names, *procs))
			for _, test := range tests {
				specs[test.name].Report(t, test.name, test.known)
			}
		})
	}
}

// cluster names the cluster that runs the test. One would take hours, most of them spent waiting.
func (n *nodeTest) cluster() string {
	switch {
	case serial(n.name):
		return "serial"
	case strings.Contains(n.name, "InPlace Resize"):
		return "resize"
	}
	return "parallel"
}

// listNodeTests asks the suite for its tests, and returns the node tests in the order of their names.
func listNodeTests(t *testing.T) (all []*nodeTest) {
	specs, known := newCluster(t).e2e(selection{ginkgo: []string{"--dry-run"}}), readFailures(t, nodeFailuresFile)
	for _, name := range slices.Sorted(maps.Keys(specs)) {
		labels := append(slices.Concat(specs[name].ContainerHierarchyLabels...), specs[name].LeafNodeLabels...)
		has := func(label string) bool { return slices.Contains(labels, label) }
		if has("Conformance") || !has("NodeConformance") && !has("sig-node") && !has("sig-scheduling") {
			continue
		}
		test, text := &nodeTest{name: name, known: known[name]}, name+" ["+strings.Join(labels, "] [")+"]"
		if i := slices.IndexFunc(exclusions, func(e exclusion) bool { return regexp.MustCompile(e.pattern).MatchString(text) }); i >= 0 {
			test.excluded = exclusions[i].need
		} else {
			delete(known, name)
		}
		all = append(all, test)
	}
	for name := range known {
		t.Errorf("%s has a test that is not selected: %s", nodeFailuresFile, name)
	}
	return all
}

// readFailures returns the causes of the known failures by the tests' names.
func readFailures(t *testing.T, file string) map[string]string {
	known, cause := map[string]string{}, ""
	for n, line := range strings.Split(readFile(t, file), "\n") {
		switch text, heading := strings.CutPrefix(line, "cause: "); {
		case line == "" || line[0] == '#':
		case heading:
			cause = text
		case cause != "":
			known[line] = cause
		default:
			t.Fatalf("%s:%d: neither a cause nor a test", file, n+1)
		}
	}
	return known
}
