package node

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLimitIsOnlyRaisedAndIsRestored(t *testing.T) {
	for before, raised := range map[string]string{"128\n": "8192", "10000\n": "10000\n"} {
		dir := t.TempDir()
		path := filepath.Join(dir, "limit")
		holds := func(want string) {
			if got, _ := os.ReadFile(path); string(got) != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		must(t, os.WriteFile(path, []byte(before), 0o600))
		for range 2 {
			must(t, raiseSysctl(dir, path, minInotifyInstances))
		}
		holds(raised)
		f, err := readFootprint(dir)
		must(t, err)
		must(t, f.undo())
		holds(before)
	}
}
