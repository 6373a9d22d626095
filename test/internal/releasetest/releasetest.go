// Package releasetest builds earlier commits from the repository's history, for tests in the packages
// directly below test/. The results are kept in the user's cache.
package releasetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/buildtest"
)

// The releases to stay compatible with. Both report v0.1.0.
const (
	First  = "f63dab12d973dc370e9f7a8878fce3d61c13636a"
	Latest = "5a4a3ce9551c2e40c7ffe7d1cf4cc71214233fa7"
)

// All lists the releases, the oldest first.
var All = []string{First, Latest}

// Each runs a subtest for each of the commits.
func Each(t *testing.T, commits []string, test func(t *testing.T, commit string)) {
	for _, commit := range commits {
		t.Run(commit[:7], func(t *testing.T) { test(t, commit) })
	}
}

// Source returns a directory with the source of a commit.
func Source(t testing.TB, commit string) string {
	t.Helper()
	return cached(t, commit, "source", func(dir string) {
		archive := filepath.Join(t.TempDir(), "source.tar")
		if out, err := exec.Command("git", "-C", "../..", "archive", "--output", archive, commit).CombinedOutput(); err != nil {
			t.Fatalf("read the commit %s: %v\n%sThis test needs a clone with history; in a shallow one, run `git fetch --unshallow`.", commit, err, out)
		}
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("tar", "-x", "-f", archive, "-C", dir).CombinedOutput(); err != nil {
			t.Fatalf("unpack the commit %s: %v\n%s", commit, err, out)
		}
	})
}

// Program returns the path of a commit's xebec binary. It has no container runtime.
func Program(t testing.TB, commit string) string {
	t.Helper()
	return cached(t, commit, "xebec", func(path string) {
		if err := buildtest.Build(Source(t, commit), path, "./cmd/xebec"); err != nil {
			t.Fatal(err)
		}
	})
}

// cached returns the path of a file or directory in the user's cache, and calls create first if it
// is missing. The entry appears only when it is complete.
func cached(t testing.TB, commit, name string, create func(path string)) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "xebec", "released", commit)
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
