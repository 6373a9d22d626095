// Package compat checks that what the last release offered still works.
//
// The release is taken from the repository's history, so nothing here has to be regenerated and no
// certificate in a fixture can expire. `make check` runs the tests with the build tag compat, which
// compare the exported Go API and the metric names. `make test` runs the others, which have the
// released program write data and the current one read it. Commands and flags are compared in
// cmd/xebec, because only that package can list the hidden ones.
package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// releasedCommit is the release to stay compatible with.
const releasedCommit = "f63dab12d973dc370e9f7a8878fce3d61c13636a"

// checkout is the top of the current source tree.
const checkout = "../.."

// releasedSource returns a directory with the source of the release.
func releasedSource(t *testing.T) string {
	t.Helper()
	return cached(t, "source", func(dir string) {
		archive := filepath.Join(t.TempDir(), "source.tar")
		if out, err := exec.Command("git", "-C", checkout, "archive", "--output", archive, releasedCommit).CombinedOutput(); err != nil {
			t.Fatalf("read the released commit: %v\n%sThis test needs a clone with history; in a shallow one, run `git fetch --unshallow`.", err, out)
		}
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		run(t, "tar", "-x", "-f", archive, "-C", dir)
	})
}

// releasedProgram returns the path of the released xebec binary.
func releasedProgram(t *testing.T) string {
	t.Helper()
	return cached(t, "xebec", func(path string) {
		run(t, "env", "CGO_ENABLED=0", "go", "build", "-C", releasedSource(t), "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", path, "./cmd/xebec")
	})
}

// cached returns the path of a file or directory in the user's cache, and calls create first if it
// is missing. The entry appears only when it is complete.
func cached(t *testing.T, name string, create func(path string)) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "xebec", "released", releasedCommit)
	path := filepath.Join(dir, name)
	if exists(path) {
		return path
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	temp, err := os.MkdirTemp(dir, "partial")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(temp)
	create(filepath.Join(temp, name))
	// Another run may have been faster.
	if err := os.Rename(filepath.Join(temp, name), path); err != nil && !exists(path) {
		t.Fatal(err)
	}
	return path
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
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
