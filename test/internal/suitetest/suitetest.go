// Package suitetest reports the tests of outside suites as subtests, so that summaries count them.
package suitetest

import (
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// KnownFailure begins the message with which a test is skipped that failed for a listed cause.
const KnownFailure = "known failure: "

// Spec is what ginkgo reports of a test.
type Spec struct {
	ContainerHierarchyTexts  []string
	ContainerHierarchyLabels [][]string
	LeafNodeType             string
	LeafNodeText             string
	LeafNodeLabels           []string
	State                    string
	Failure                  struct{ Message string }
}

// ReadGinkgo returns the tests in ginkgo's JSON report by their names.
func ReadGinkgo(file string) (map[string]Spec, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var suites [1]struct{ SpecReports []Spec }
	if err := json.Unmarshal(text, &suites); err != nil {
		return nil, err
	}
	specs := map[string]Spec{}
	for _, s := range suites[0].SpecReports {
		if s.LeafNodeType == "It" {
			specs[strings.Join(strings.Fields(strings.Join(append(s.ContainerHierarchyTexts, s.LeafNodeText), " ")), " ")] = s
		}
	}
	return specs, nil
}

// ReportGinkgo adds a subtest for each test in ginkgo's JSON report that no filter left out. It
// returns the names of those that skipped themselves.
func ReportGinkgo(t *testing.T, file string) (skipped []string) {
	specs, err := ReadGinkgo(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(specs)) {
		if s := specs[name]; !s.notRun() {
			s.Report(t, name, "")
			if s.State == "skipped" {
				skipped = append(skipped, name)
			}
		}
	}
	return skipped
}

func (s Spec) notRun() bool { return s.State == "" || s.State == "skipped" && s.Failure.Message == "" }

// Report adds a subtest with the result of a test that was selected. known is the cause if the test is
// known to fail. Such a test may pass, because many causes are in the host.
func (s Spec) Report(t *testing.T, name, known string) {
	t.Run(strings.ReplaceAll(name, "/", " "), func(t *testing.T) {
		switch {
		case s.State == "passed":
			if known != "" {
				t.Log("passes, although it is listed as failing:", known)
			}
		case s.notRun():
			t.Error("not run: the suite ended early, or has no such test")
		case s.State == "skipped" || s.State == "pending":
			t.Skipf("%.200s", cmp.Or(s.Failure.Message, "disabled in the suite"))
		case known != "":
			t.Skip(KnownFailure + known)
		default:
			t.Errorf("%s: %.1000s", s.State, s.Failure.Message)
		}
	})
}
