//go:build conformance

package conformance

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// testsFile lists every conformance test. Its header describes the format.
const testsFile = "testdata/tests.txt"

// The requirements that a test can have.
const (
	needsAPI        = "the API"
	needsPods       = "pods that are said to run"
	needsContainers = "containers"
)

var crews = []crew{ours, theirs}

type test struct {
	name, needs string
	known       map[crew]string // why it is known to fail
}

func readTests(t *testing.T) (tests []*test) {
	needs := ""
	for n, line := range strings.Split(readFile(t, testsFile), "\n") {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '[' && needs != "":
			tests = append(tests, &test{name: line, needs: needs, known: map[crew]string{}})
		case key == "needs" && slices.Contains([]string{needsAPI, needsPods, needsContainers}, value):
			needs = value
		case len(tests) > 0 && slices.Contains(crews, crew(key)):
			tests[len(tests)-1].known[crew(key)] = value
		default:
			t.Fatalf("%s:%d: neither a heading, a test nor a reason", testsFile, n+1)
		}
	}
	return tests
}

func readFile(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
