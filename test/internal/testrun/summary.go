package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"gotest.tools/gotestsum/testjson"

	"github.com/xebec-io/xebec/test/internal/suitetest"
)

// counts are numbers of tests. A test that has subtests counts only if it fails and they do not.
type counts struct{ Passed, Failed, Known, Skipped int }

// countsFormat begins the last line of a summary. A suite that is no Go test prints it itself.
const countsFormat = "%d passed, %d failed, %d known failures, %d skipped"

func (c counts) String() string {
	return fmt.Sprintf(countsFormat, c.Passed, c.Failed, c.Known, c.Skipped)
}

// sumCounts adds up the summaries in a log, and reports whether each has a test that passed.
func sumCounts(log string) (sum counts, eachPassed bool) {
	eachPassed = true
	for line := range strings.Lines(log) {
		var c counts
		if line[0] == ' ' { // a test's own output
			continue
		}
		if _, err := fmt.Sscanf(line, countsFormat, &c.Passed, &c.Failed, &c.Known, &c.Skipped); err == nil {
			sum = counts{sum.Passed + c.Passed, sum.Failed + c.Failed, sum.Known + c.Known, sum.Skipped + c.Skipped}
			eachPassed = eachPassed && c.Passed > 0
		}
	}
	return sum, eachPassed && sum.Passed > 0
}

type summary struct {
	counts
	failed  []string
	skipped map[string][]string // tests by reason
}

func summarize(run *testjson.Execution, interrupted bool) summary {
	s := summary{skipped: map[string][]string{}}
	for _, name := range run.Packages() {
		pkg, parents := run.Package(name), map[string]bool{}
		if slices.Contains(pkg.OutputLines(testjson.TestCase{}), "testing: warning: no tests to run\n") {
			continue // Parents pass even if -run matches none of their subtests.
		}
		for _, tc := range pkg.TestCases() {
			for p := tc.Test.Parent(); p != ""; p = testjson.TestName(p).Parent() {
				parents[p] = true
			}
		}
		for _, tc := range pkg.Passed {
			if !parents[tc.Test.Name()] {
				s.Passed++
			}
		}
	}
	failures := slices.DeleteFunc(run.Failed(), func(tc testjson.TestCase) bool {
		return interrupted && (tc.Test == "" || tc.Elapsed < 0) // It did not finish.
	})
	for _, tc := range testjson.FilterFailedUnique(failures) {
		s.Failed++
		output := run.OutputLines(tc)
		message := cmp.Or(lastMatch(panicLine, output), lastMatch(testLine, output), lastMatch(logLine, output), "see above")
		s.failed = append(s.failed, fmt.Sprintf("%s: %.300s%.500s", fullName(tc), message, programError(output)))
	}
	for _, tc := range run.Skipped() {
		reason := cmp.Or(lastMatch(logLine, run.OutputLines(tc)), "no reason given")
		if strings.HasPrefix(reason, suitetest.KnownFailure) {
			s.Known++
		} else {
			s.Skipped++
		}
		s.skipped[reason] = append(s.skipped[reason], fullName(tc))
	}
	return s
}

func fullName(tc testjson.TestCase) string {
	return strings.TrimSpace(testjson.RelativePackagePath(tc.Package) + " " + tc.Test.Name())
}

var (
	panicLine = regexp.MustCompile(`^(panic: .+)`)
	logLine   = regexp.MustCompile(`^\s+\S+\.go:\d+: (.+)`)
	testLine  = regexp.MustCompile(`^\s+(\S+_test\.go:\d+: .+)`) // not the logs that a shared cleanup prints
)

func lastMatch(pattern *regexp.Regexp, output []string) string {
	for _, line := range slices.Backward(output) {
		if match := pattern.FindStringSubmatch(line); match != nil {
			return match[1]
		}
	}
	return ""
}

// programError returns the error of xebec that a test's last message quotes, as a further line. CI may
// keep only the end of the output, and "exit status 1" explains nothing.
func programError(output []string) (quoted string) {
	for _, line := range slices.Backward(output) {
		switch text := strings.TrimSpace(line); {
		case testLine.MatchString(line):
			return quoted
		case logLine.MatchString(line):
			quoted = ""
		case strings.HasPrefix(text, "xebec: "):
			quoted = "\n         " + text
		}
	}
	return ""
}

func (s summary) print(out io.Writer, took time.Duration) {
	fmt.Fprintln(out, "\n== summary")
	for _, reason := range slices.Sorted(maps.Keys(s.skipped)) {
		tests := s.skipped[reason]
		which := tests[0]
		if len(tests) > 1 {
			which += fmt.Sprintf(" and %d more", len(tests)-1)
		}
		fmt.Fprintf(out, "skipped  %s: %s\n", which, reason)
	}
	for _, name := range s.failed {
		fmt.Fprintln(out, "FAILED  ", name)
	}
	fmt.Fprintf(out, "%v in %v\n", s.counts, took.Round(time.Second))
}
