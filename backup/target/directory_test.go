package target

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/xebec-io/xebec/backup"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func openWith(t *testing.T, place string, names ...string) backup.Target {
	t.Helper()
	to, err := Open(place)
	must(t, err)
	for _, name := range names {
		must(t, to.Put(t.Context(), name, strings.NewReader("x"), 1))
	}
	return to
}

func wantListed(t *testing.T, to backup.Target, want ...string) {
	t.Helper()
	objects, err := to.List(t.Context())
	var got []string
	for _, o := range objects {
		got = append(got, o.Name)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("listed %v, %v, want %v", got, err, want)
	}
}

func TestDirectoryIsSymlink(t *testing.T) {
	link := filepath.Join(t.TempDir(), "backups")
	must(t, os.Symlink(t.TempDir(), link))
	testTarget(t, link)
}

func TestDirectoryContainsSymlinksAndSpecialFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.Symlink(t.TempDir(), "moved"), os.Symlink("nowhere", "dangling"), os.Symlink("loop", "loop"), syscall.Mkfifo("fifo", 0o600))
	to := openWith(t, ".", "moved/log/1")
	wantListed(t, to, "moved/log/1")
	must(t, to.Remove(t.Context(), "moved/log/1"))
	if _, err := os.Lstat("moved"); err != nil {
		t.Errorf("removing the last object removed the link: %v", err)
	}
}

func TestRemoveKeepsTheDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups")
	must(t, openWith(t, dir+"/", "a/log/1").Remove(t.Context(), "a/log/1"))
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the directory has %v, %v, want it to exist and be empty", left, err)
	}
}

// Leftovers of a crash are removed, but only from directories that this process writes to.
func TestStalePartialFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	openWith(t, ".", "own/log/1", "other/log/1")
	old := time.Now().Add(-48 * time.Hour)
	for _, name := range []string{"own/log/.partial-old", "other/log/.partial-old"} {
		must(t, os.WriteFile(name, nil, 0o600), os.Chtimes(name, old, old))
	}
	must(t, os.WriteFile("own/log/.partial-new", nil, 0o600))
	openWith(t, ".", "own/log/2")
	left, err := filepath.Glob("*/log/.partial-*")
	if want := []string{"other/log/.partial-old", "own/log/.partial-new"}; err != nil || !slices.Equal(left, want) {
		t.Errorf("left %v, %v, want %v", left, err, want)
	}
}

func TestUnreadableDirectories(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	const foreign = "20260102T030405Z-0badcafe"
	must(t, os.Chmod(dir, 0o777), os.Mkdir("lost+found", 0))
	if os.Geteuid() == 0 {
		// Root may read everything, so this thread uses another user's file permissions.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		must(t, syscall.Setfsuid(65534))
		defer func() { must(t, syscall.Setfsuid(0)) }()
	}
	to := openWith(t, ".", "own/log/1")
	wantListed(t, to, "own/log/1")

	// Hiding an archive would make an older one look like the newest.
	must(t, os.Mkdir(foreign, 0))
	if _, err := to.List(t.Context()); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("listing an unreadable archive: %v", err)
	}
}
