// Package compat checks that what the releases offered still works.
//
// They are taken from the repository's history, so nothing here has to be regenerated and no
// certificate in a fixture can expire. `make check` runs the tests with the build tag compat, which
// compare the exported Go API and the metric names. `make test-compat` runs the others, which have
// the released program write data and the current one read it. Commands and flags are compared in
// cmd/xebec, because only that package can list the hidden ones.
package compat

import (
	"flag"
	"os/exec"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/longtest"
	"github.com/xebec-io/xebec/test/internal/releasetest"
)

var all = flag.Bool("compat.all", false, "open the data of every release, not only that of the latest")

// releases returns those whose data is tested. An old one has other versions of its dependencies, so
// that its first build takes as long as that of the current program.
func releases(t *testing.T) []string {
	longtest.Mark(t)
	if *all {
		return releasetest.All
	}
	if exec.Command("git", "cat-file", "-e", releasetest.Latest).Run() != nil {
		t.Skip("needs git and a clone with history")
	}
	return []string{releasetest.Latest}
}

// run runs a program and returns its output.
func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}
