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
)

// selection is one run of Kubernetes' e2e.test.
type selection struct {
	focus  []string // regular expressions; a test runs if its name matches one
	procs  int      // how many tests run at a time; [Serial] ones run alone, after the others
	ginkgo []string // further flags of ginkgo, such as --skip
	flags  []string // further flags of e2e.test
}

// exactly selects the tests with these names, and runs at most procs of them at a time.
func exactly(names []string, procs int) selection {
	var s selection
	for _, name := range names {
		s.focus = append(s.focus, strings.ReplaceAll(regexp.QuoteMeta(name), " ", " +")+" *$")
		if !serial(name) {
			s.procs = min(s.procs+1, procs)
		}
	}
	return s
}

func serial(name string) bool { return strings.Contains(name, "[Serial]") }

// spec is what ginkgo reports of a test. One outside the selection is skipped without a message.
type spec struct {
	ContainerHierarchyTexts  []string
	ContainerHierarchyLabels [][]string
	LeafNodeType             string
	LeafNodeText             string
	LeafNodeLabels           []string
	State                    string
	Failure                  struct{ Message string }
}

// e2e runs tests of Kubernetes' suite. It returns all tests of the suite by their names.
func (c *cluster) e2e(s selection) map[string]spec {
	kubectl := filepath.Join(c.dir, "kubectl")
	c.must(os.WriteFile(kubectl, fmt.Appendf(nil, "#!/bin/sh\nexec '%s' kubectl \"$@\"\n", c.program), 0o755))
	registries, err := filepath.Abs("testdata/registries.yaml")
	c.must(err)
	args := []string{"--no-color", "--silence-skips", "-v", "--timeout=2h", "--output-dir=" + c.logs, "--json-report=report.json"}
	if s.procs > 1 {
		args = append(args, fmt.Sprint("--procs=", s.procs))
	}
	for _, pattern := range s.focus {
		args = append(args, "--focus="+pattern)
	}
	suite := []string{peer("e2e.test"), "--", "--provider=skeleton", "--kubectl-path=" + kubectl, "--dump-logs-on-failure=false"}
	ginkgo, log := c.command(peer("ginkgo"), slices.Concat(args, s.ginkgo, suite, s.flags)...), c.log("e2e")
	ginkgo.Env = append(ginkgo.Env, "KUBE_TEST_REPO_LIST="+registries)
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
		if s.LeafNodeType == "It" {
			specs[strings.Join(strings.Fields(strings.Join(append(s.ContainerHierarchyTexts, s.LeafNodeText), " ")), " ")] = s
		}
	}
	return specs
}
