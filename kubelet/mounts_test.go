package kubelet

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/xebec-io/xebec/internal/linux/mount"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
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

func TestEnvFileMustBeARegularFileInItsVolume(t *testing.T) {
	outside := t.TempDir()
	volume := filepath.Join(outside, "volume")
	err := errors.Join(
		os.Mkdir(volume, 0o700),
		os.WriteFile(filepath.Join(outside, "other"), nil, 0o600),
		os.WriteFile(filepath.Join(volume, "env"), []byte("K='v'"), 0o600),
		os.WriteFile(filepath.Join(volume, "large"), make([]byte, maxEnvFileBytes+1), 0o600),
		os.Symlink("../other", filepath.Join(volume, "link")),
		syscall.Mkfifo(filepath.Join(volume, "fifo"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for path, ok := range map[string]bool{"env": true, "large": false, "link": false, "fifo": false, "missing": false} {
		if _, err := readVolumeFile(volume, path); (err == nil) != ok {
			t.Errorf("%s: %v", path, err)
		}
	}
}
