// Package program gives tests the xebec program to run as users do.
package program

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Variable names the program that is tested. `make test` sets it to what it has built.
const Variable = "XEBEC_PROGRAM"

// Xebec returns the path of the program, which it builds where the variable does not name one.
func Xebec(t testing.TB) string {
	t.Helper()
	if path := os.Getenv(Variable); path != "" {
		// `go test` notes the files that a test looks at, so this also voids its cached result when
		// the program changes.
		if _, err := os.Stat(path); err != nil {
			t.Fatalf("%s: %v; run `make build`", Variable, err)
		}
		return path
	}
	path := filepath.Join(t.TempDir(), "xebec")
	build := exec.Command("go", "build", "-buildvcs=false", "-o", path, "github.com/xebec-io/xebec/cmd/xebec")
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // static: it is its own container image
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build xebec: %v\n%s", err, out)
	}
	return path
}
