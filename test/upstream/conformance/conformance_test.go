//go:build conformance

package conformance

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestConformance runs the tests in testdata/tests.txt with each set of controllers, or on real
// nodes. It fails if a result differs from that file.
func TestConformance(t *testing.T) {
	all := readTests(t)
	pattern, err := regexp.Compile(*focus)
	if err != nil {
		t.Fatal(err)
	}
	if *report != "" {
		t.Cleanup(func() { writeReport(t, all) })
	}
	var hollow, real []*test
	for _, test := range all {
		switch {
		case !pattern.MatchString(test.name):
		case test.needs == needsContainers:
			real = append(real, test)
		default:
			hollow = append(hollow, test)
		}
	}
	for _, crew := range crews {
		t.Run(string(crew), func(t *testing.T) {
			for name, tests := range deal(hollow) {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					judge(t, crew, tests, all, start(t, crew).e2e(tests))
				})
			}
		})
	}
	if len(real) > 0 {
		t.Run("containers", func(t *testing.T) { judge(t, ours, real, all, startReal(t).e2e(real)) })
	}
}

// deal distributes the tests over concurrent clusters. Serial and slow tests mostly wait.
func deal(tests []*test) map[string][]*test {
	const serialClusters = 5
	hands, serial := map[string][]*test{}, 0
	for _, test := range tests {
		name := "parallel"
		if test.serial() {
			name = fmt.Sprint("serial-", 1+serial%serialClusters)
			serial++
		} else if strings.Contains(test.name, "[Slow]") || test.results[ours].reason != "" { // to fail is to wait for a timeout
			name = "slow"
		}
		hands[name] = append(hands[name], test)
	}
	return hands
}

func (c *test) serial() bool { return strings.Contains(c.name, "[Serial]") }

// spec is what ginkgo reports of a test, also of one that it left out.
type spec struct {
	ContainerHierarchyTexts []string
	LeafNodeText            string
	State                   string
	Failure                 struct{ Message string }
}

// e2e runs tests of Kubernetes' suite. It returns all its conformance tests by their names.
func (c *cluster) e2e(tests []*test) map[string]spec {
	kubectl := filepath.Join(c.dir, "kubectl")
	c.must(os.WriteFile(kubectl, fmt.Appendf(nil, "#!/bin/sh\nexec '%s' kubectl \"$@\"\n", c.program), 0o755))
	args := []string{"--no-color", "--silence-skips", "-v", "--timeout=40m", "--output-dir=" + c.logs, "--json-report=report.json"}
	if together := len(slices.DeleteFunc(slices.Clone(tests), (*test).serial)); together > 1 { // ginkgo runs the others after those
		args = append(args, fmt.Sprint("--procs=", min(together, 12)))
	}
	for _, test := range tests {
		args = append(args, "--focus="+strings.ReplaceAll(regexp.QuoteMeta(test.name), " ", " +"))
	}
	args = append(args, peer("e2e.test"), "--", "--provider=skeleton", "--kubectl-path="+kubectl, "--dump-logs-on-failure=false")
	ginkgo, log := c.command(peer("ginkgo"), args...), c.log("e2e")
	ginkgo.Stdout, ginkgo.Stderr = log, log
	ended := ginkgo.Run() // an error also if a test fails that is known to
	text, err := os.ReadFile(filepath.Join(c.logs, "report.json"))
	if err != nil {
		c.t.Fatalf("ginkgo left no report (%v), see %s", ended, log.Name())
	}
	var suites [1]struct{ SpecReports []spec }
	c.must(json.Unmarshal(text, &suites))
	specs := map[string]spec{}
	for _, s := range suites[0].SpecReports {
		words := strings.Fields(strings.Join(append(s.ContainerHierarchyTexts, s.LeafNodeText), " "))
		if slices.Contains(words, "[Conformance]") {
			specs[strings.Join(words, " ")] = s
		}
	}
	return specs
}

func judge(t *testing.T, crew crew, chosen, all []*test, specs map[string]spec) {
	if len(specs) != len(all) {
		t.Errorf("the suite has %d conformance tests, %s has %d", len(specs), testsFile, len(all))
	}
	for _, test := range chosen {
		got, result := specs[test.name], test.results[crew]
		result.ran, result.passed = true, got.State == "passed"
		switch {
		case result.passed && result.reason != "":
			t.Errorf("%s\npasses, but %s says: %s", test.name, testsFile, result.reason)
		case !result.passed && result.reason == "":
			t.Errorf("%s\n%s: %.1000s", test.name, got.State, got.Failure.Message)
		}
	}
}
