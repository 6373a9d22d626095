package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	profiles "golang.org/x/tools/cover"
)

func TestMain(m *testing.M) { testscript.Main(m, map[string]func(){"testrun": main}) }

func TestScripts(t *testing.T) {
	cache, err := exec.Command("go", "env", "GOCACHE").Output()
	if err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{Dir: "testdata", Setup: func(env *testscript.Env) error {
		// With the same cache and flags, the standard library is not compiled again.
		env.Vars = append(env.Vars, "GOCACHE="+strings.TrimSpace(string(cache)), "GOFLAGS="+os.Getenv("GOFLAGS"), "CGO_ENABLED=0")
		return nil
	}})
}

func TestCoverageWeighsStatements(t *testing.T) {
	files, err := profiles.ParseProfilesFromReader(strings.NewReader(`mode: atomic
low/a.go:1.1,2.1 1 900
low/b.go:1.1,2.1 3 0
high/a.go:1.1,2.1 6 0
high/a.go:1.1,2.1 6 1
empty/a.go:1.1,1.2 0 0
`))
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	printCoverage(&got, files)
	const want = `
covered  statements  package
 100.0%           6  high
  25.0%           4  low
  70.0%          10  total
`
	if got.String() != want {
		t.Errorf("got:%swant:%s", &got, want)
	}
}
