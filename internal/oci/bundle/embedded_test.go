//go:build bundle

package bundle

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// The runtime that is embedded in this binary runs on this machine.
func TestEmbeddedRuntimeRuns(t *testing.T) {
	dir, err := Find("", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"containerd", "runc"} {
		if out, err := exec.Command(filepath.Join(dir, name), "--version").CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", name, err, out)
		}
	}
}
