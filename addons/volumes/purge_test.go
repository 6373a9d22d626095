package volumes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// kubeletDirWithVolume returns a kubelet's directory whose pool has one volume.
func kubeletDirWithVolume(t *testing.T) string {
	dir := t.TempDir()
	p, err := pool.Open(poolDir(dir))
	must(t, err)
	defer p.Close()
	_, err = p.Create(t.Context(), pool.Volumes, "pvc-1", pool.Record{Kind: pool.Directory, Bytes: 1 << 20, Claim: "shop/data"}, nil)
	must(t, err)
	return dir
}

func TestListReportsUnmountedDisk(t *testing.T) {
	dir := kubeletDirWithVolume(t)
	must(t, os.Rename(poolDir(dir), filepath.Join(dir, "unmounted")))
	lines, err := List(dir)
	must(t, err)
	if len(lines) != 1 || !strings.Contains(lines[0], "mount that disk") {
		t.Errorf("List = %q, want one line about the missing disk", lines)
	}
}

func TestPurgeKeepsForeignFiles(t *testing.T) {
	dir := kubeletDirWithVolume(t)
	must(t, os.Mkdir(filepath.Join(poolDir(dir), "lost+found"), 0o700))
	for range 2 {
		must(t, Purge(dir))
	}
	left, err := os.ReadDir(poolDir(dir))
	must(t, err)
	if len(left) != 1 || left[0].Name() != "lost+found" {
		t.Errorf("the pool's directory has %v, want only lost+found", left)
	}
	if lines, err := List(dir); err != nil || len(lines) > 0 {
		t.Errorf("List = %q, %v; want nothing", lines, err)
	}
}
