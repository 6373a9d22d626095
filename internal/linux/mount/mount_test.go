package mount

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// scratch changes to a directory on a shared mount, as systemd sets up a host's mounts.
func scratch(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	must(t, Memory(dir, 0))
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	must(t, unix.Mount("", dir, "", unix.MS_SHARED, ""))
	t.Chdir(dir)
}

func TestRemoveAllBelowSymlinkKeepsBoundFiles(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	scratch(t)
	must(t, os.MkdirAll("volume/sub", 0o755))
	must(t, os.WriteFile("volume/sub/precious", nil, 0o644))
	must(t, os.Mkdir("disk", 0o755))
	must(t, os.Symlink("disk", "data"))
	must(t, Beneath("volume", "sub", "data/subpaths/0"))

	for range 2 {
		must(t, RemoveAll("data/subpaths"))
	}
	if _, err := os.Stat("volume/sub/precious"); err != nil {
		t.Errorf("the volume lost its file: %v", err)
	}
	if _, err := os.Stat("disk/subpaths"); err == nil {
		t.Error("the directory remains")
	}
}

func TestRemoveAllKeepsMountsBelowTheSource(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	scratch(t)
	mountDisk := func(name string) {
		dir := filepath.Join("volume/sub", name)
		must(t, os.MkdirAll(dir, 0o755))
		must(t, Memory(dir, 0))
		must(t, os.WriteFile(filepath.Join(dir, "precious"), nil, 0o644))
	}
	mountDisk("before")
	must(t, Beneath("volume", "sub", "subpaths/0"))
	mountDisk("after") // propagates into the bind mount

	must(t, RemoveAll("subpaths"))
	for _, name := range []string{"before", "after"} {
		if _, err := os.Stat(filepath.Join("volume/sub", name, "precious")); err != nil {
			t.Errorf("the host lost the mount made %s the bind mount: %v", name, err)
		}
	}
}

// A mount can appear after RemoveAll has unmounted everything.
func TestRemovalStopsAtMountPoint(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	scratch(t)
	must(t, os.MkdirAll("volume/sub", 0o755))
	must(t, os.WriteFile("volume/sub/precious", nil, 0o644))
	must(t, Beneath("volume", "sub", "pod/late"))
	if err := removeTree(unix.AT_FDCWD, "pod"); err == nil {
		t.Error("the removal succeeded")
	}
	if _, err := os.Stat("volume/sub/precious"); err != nil {
		t.Errorf("the volume lost its file: %v", err)
	}
}

func TestShareKeepsMountsRemovable(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	scratch(t)
	must(t, unix.Mount("", ".", "", unix.MS_PRIVATE, ""))
	must(t, os.MkdirAll("root/pods/secret", 0o755))
	must(t, Memory("root/pods/secret", 0))
	must(t, os.WriteFile("root/pods/secret/key", nil, 0o644))
	binds := 0
	for range 2 {
		must(t, Share("root", func() error { binds++; return nil }))
	}
	id, err := mountID("root")
	must(t, err)
	mounts, err := mountinfo.GetMounts(nil)
	must(t, err)
	if binds != 1 || !slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool { return m.ID == id && isShared(m) }) {
		t.Errorf("after %d bind mounts, mount %d is not shared", binds, id)
	}
	_, err = os.Stat("root/pods/secret/key")
	must(t, err)
	must(t, RemoveAll("root/pods"))
	must(t, Unshare("root"))
	must(t, os.Remove("root"))
}
