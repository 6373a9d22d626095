//go:build conformance

package conformance

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/test/internal/suitetest"
)

// TestConformance runs the tests in testdata/tests.txt with each set of controllers, or on real
// nodes. It fails if a result differs from that file.
func TestConformance(t *testing.T) {
	all := readTests(t)
	pattern, err := regexp.Compile(*focus)
	if err != nil {
		t.Fatal(err)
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
					judge(t, crew, tests, all, start(t, crew).e2e(exactly(names(tests), *procs)))
				})
			}
		})
	}
	if len(real) > 0 {
		t.Run("containers", func(t *testing.T) { judge(t, ours, real, all, startReal(t).e2e(exactly(names(real), *procs))) })
	}
}

// deal distributes the tests over concurrent clusters. Serial and slow tests mostly wait.
func deal(tests []*test) map[string][]*test {
	const serialClusters = 5
	hands, dealt := map[string][]*test{}, 0
	for _, test := range tests {
		name := "parallel"
		if serial(test.name) {
			name = fmt.Sprint("serial-", 1+dealt%serialClusters)
			dealt++
		} else if strings.Contains(test.name, "[Slow]") || test.known[ours] != "" { // to fail is to wait for a timeout
			name = "slow"
		}
		hands[name] = append(hands[name], test)
	}
	return hands
}

func names(tests []*test) (list []string) {
	for _, test := range tests {
		list = append(list, test.name)
	}
	return list
}

func judge(t *testing.T, crew crew, chosen, all []*test, specs map[string]suitetest.Spec) {
	maps.DeleteFunc(specs, func(name string, _ suitetest.Spec) bool { return !strings.Contains(name, "[Conformance]") })
	if len(specs) != len(all) {
		t.Errorf("the suite has %d conformance tests, %s has %d", len(specs), testsFile, len(all))
	}
	for _, test := range chosen {
		got, known := specs[test.name], test.known[crew]
		got.Report(t, test.name, known)
		switch {
		case got.State == "passed" && known != "":
			t.Errorf("%s\npasses, but %s says: %s", test.name, testsFile, known)
		case got.State == "skipped" && known == "":
			t.Errorf("%s\nwas skipped, which conformance does not allow", test.name)
		}
	}
}
