// Package buildtest builds the programs that tests run.
package buildtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Build runs `go build` in dir with further flags and a package, and writes a static program to
// output. It has the settings of `make build` also in a run with the race detector, which turns cgo
// on: Go would otherwise compile the program's dependencies once more.
func Build(dir, output string, args ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-C", dir, "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", output}, args...)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOGC=400")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// Program is Build into a temporary file with the given name, whose path it returns.
func Program(t testing.TB, dir, name string, args ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := Build(dir, path, args...); err != nil {
		t.Fatal(err)
	}
	return path
}
