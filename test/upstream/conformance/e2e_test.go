//go:build conformance

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/xebec-io/xebec/test/internal/suitetest"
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

// e2e runs tests of Kubernetes' suite. It returns all tests of the suite by their names.
func (c *cluster) e2e(s selection) map[string]suitetest.Spec {
	kubectl := filepath.Join(c.dir, "kubectl")
	c.must(os.WriteFile(kubectl, fmt.Appendf(nil, "#!/bin/sh\nexec '%s' kubectl \"$@\"\n", c.program), 0o755))
	registries, err := filepath.Abs("testdata/registries.yaml")
	c.must(err)
	args := []string{"--no-color", "--silence-skips", "-v", "--timeout=" + c.timeLeft().String(), "--output-dir=" + c.logs, "--json-report=report.json"}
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
	report := filepath.Join(c.logs, "report.json")
	c.must(os.RemoveAll(report)) // In the report of a dry run, all tests have passed.
	ended := ginkgo.Run()        // an error also if a test fails that is known to
	specs, err := suitetest.ReadGinkgo(report)
	if err != nil {
		c.t.Fatalf("ginkgo ended (%v) without a report: %v; see %s", ended, err, log.Name())
	}
	return specs
}

// timeLeft ends the suite before the test times out, so that it can report and clean up.
func (c *cluster) timeLeft() time.Duration {
	if deadline, ok := c.t.Deadline(); ok {
		return max(time.Second, min(2*time.Hour, time.Until(deadline)-2*time.Minute))
	}
	return 2 * time.Hour
}

// runSuite runs the tests that match tests and -focus, but not skips. It fails if one of them fails
// that failuresFile does not list. The flags are for e2e.test.
func (c *cluster) runSuite(tests, skips, failuresFile string, flags ...string) {
	t := c.t
	pattern, err := regexp.Compile(*focus)
	c.must(err)
	known, wanted, unwanted := readFailures(t, failuresFile), regexp.MustCompile(tests), regexp.MustCompile(skips)
	var names []string
	for name := range c.e2e(selection{ginkgo: []string{"--dry-run"}, flags: flags}) {
		if wanted.MatchString(name) && !unwanted.MatchString(name) && pattern.MatchString(name) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		t.Skip("the focus matches no test")
	}
	run := exactly(names, *procs)
	run.flags = flags
	specs := c.e2e(run)
	for _, name := range slices.Sorted(slices.Values(names)) {
		specs[name].Report(t, name, known[name])
	}
}
