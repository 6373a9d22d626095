package kubelet

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/xebec-io/xebec/internal/mount"
	"github.com/xebec-io/xebec/internal/namespacetest"
)

func TestNewSubPathHasTheModeOfItsVolume(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	const mode = fs.ModeDir | fs.ModeSetgid | 0o777
	volume, target := t.TempDir(), t.TempDir()
	if err := os.Chmod(volume, mode); err != nil {
		t.Fatal(err)
	}
	if err := subPath(volume, "a/b", target); err != nil {
		t.Fatal(err)
	}
	defer mount.Detach(target)
	for _, dir := range []string{filepath.Join(volume, "a"), target} {
		if info, err := os.Stat(dir); err != nil {
			t.Error(err)
		} else if info.Mode() != mode {
			t.Errorf("%s has mode %v, want %v", dir, info.Mode(), mode)
		}
	}
}
