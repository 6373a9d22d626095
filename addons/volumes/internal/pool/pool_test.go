package pool

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir string) *Pool {
	p, err := Open(dir)
	must(t, err)
	t.Cleanup(p.Close)
	return p
}

func create(t *testing.T, p *Pool, name string, r Record) *Entry {
	t.Helper()
	e, err := p.Create(t.Context(), Volumes, name, r, nil)
	must(t, err)
	return e
}

func TestCopyKeepsEverything(t *testing.T) {
	p := open(t, t.TempDir())
	source := create(t, p, "source", Record{Kind: Directory, Bytes: 1 << 30})
	t.Chdir(source.Data())
	outside := filepath.Join(t.TempDir(), "outside")
	must(t, os.WriteFile(outside, []byte("secret"), 0o600))
	old := time.Unix(1e9, 5)
	must(t, errors.Join(
		os.MkdirAll("a/b", 0o750), os.WriteFile("a/b/\xff not UTF-8", []byte("text"), 0o640), os.Link("a/b/\xff not UTF-8", "link"),
		os.Symlink(outside, "symlink"), os.Symlink(filepath.Dir(outside), "a/up"), unix.Mkfifo("pipe", 0o600),
		os.WriteFile("sparse", []byte("head"), 0o644), os.Truncate("sparse", 1<<30),
		os.Chmod("a/b", 0o750|os.ModeSetgid), os.Chtimes("a", old, old),
	))
	attributes := unix.Setxattr("link", "user.colour", []byte("blue"), 0) == nil

	snapshot, err := p.Create(t.Context(), Snapshots, "snapshot", source.Record, source)
	must(t, err)
	must(t, os.WriteFile("link", []byte("later"), 0))
	t.Chdir(snapshot.Data())
	stat := func(name string) os.FileInfo {
		info, err := os.Lstat(name)
		must(t, err)
		return info
	}
	text, err := os.ReadFile("link")
	must(t, err)
	target, err := os.Readlink("symlink")
	must(t, err)
	value := make([]byte, 4)
	_, _ = unix.Getxattr("link", "user.colour", value)
	for what, ok := range map[string]bool{
		"content":         string(text) == "text",
		"hard link":       os.SameFile(stat("link"), stat("a/b/\xff not UTF-8")),
		"symbolic link":   target == outside && stat("a/up").Mode().Type() == os.ModeSymlink,
		"target of link":  stat(outside).Mode().Perm() == 0o600,
		"pipe":            stat("pipe").Mode().Type() == os.ModeNamedPipe,
		"hole":            stat("sparse").Size() == 1<<30 && stat("sparse").Sys().(*syscall.Stat_t).Blocks < 1000,
		"mode":            stat("a/b").Mode() == os.ModeDir|os.ModeSetgid|0o750 && stat(".").Mode().Perm() == 0o777,
		"time":            stat("a").ModTime().Equal(old),
		"extended attrib": !attributes || string(value) == "blue",
	} {
		if !ok {
			t.Errorf("the copy differs: %s", what)
		}
	}
}

func TestCopyOfChangingDirectoryIsRefused(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := open(t, t.TempDir())
		source := create(t, p, "source", Record{Kind: Directory})
		result := make(chan error)
		go func() {
			_, err := p.Create(t.Context(), Snapshots, "snapshot", source.Record, source)
			result <- err
		}()
		synctest.Wait() // The copy has taken its first fingerprint.
		must(t, os.WriteFile(filepath.Join(source.Data(), "new"), nil, 0o600))
		if err := <-result; !errors.Is(err, ErrChanged) {
			t.Errorf("got %v, want ErrChanged", err)
		}
		checkOnly(t, p, "volumes/source")

		if _, err := p.Create(t.Context(), Snapshots, "snapshot", source.Record, source); !errors.Is(err, ErrChanged) {
			t.Errorf("a retry is not held off: %v", err)
		}
		if _, err := p.Create(t.Context(), Snapshots, "quiet", source.Record, source); err != nil {
			t.Errorf("a new snapshot after the writer has stopped: %v", err)
		}
	})
}

func checkOnly(t *testing.T, p *Pool, want ...string) {
	t.Helper()
	found, err := filepath.Glob(p.dir + "/*/*")
	must(t, err)
	if got := strings.ReplaceAll(strings.Join(found, " "), p.dir+"/", ""); got != strings.Join(want, " ") {
		t.Errorf("the pool has %q, want %q", got, want)
	}
}

func TestFailedCreationLeavesNothing(t *testing.T) {
	p := open(t, t.TempDir())
	t.Setenv("PATH", t.TempDir())
	_, err := p.Create(t.Context(), Volumes, "v", Record{Kind: Image, Bytes: 1 << 20, Filesystem: "xfs"}, nil)
	if err == nil || !strings.Contains(err.Error(), "install the package xfsprogs") {
		t.Errorf("without mkfs: %v", err)
	}
	if _, err = p.Create(t.Context(), Volumes, "v", Record{Kind: Image, Bytes: 1 << 60}, nil); !errors.Is(err, ErrNoSpace) {
		t.Errorf("too large: %v", err)
	}
	source := create(t, p, "source", Record{Kind: Directory})
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err = p.Create(canceled, Volumes, "v", source.Record, source); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: %v", err)
	}
	checkOnly(t, p, "volumes/source")
}

func TestMissingDiskIsNotAnEmptyPool(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "pool")
	create(t, open(t, dir), "v", Record{Kind: Directory})
	must(t, os.Rename(dir, dir+"-unmounted"))
	p := open(t, dir)
	_, getErr := p.Get(Volumes, "v")
	_, createErr := p.Create(t.Context(), Volumes, "w", Record{Kind: Directory}, nil)
	for _, err := range []error{getErr, createErr} {
		if err == nil || errors.Is(err, ErrNotFound) || !strings.Contains(err.Error(), "mount that disk") {
			t.Errorf("got %v", err)
		}
	}
}

func TestSweepRemovesOnlyLeftovers(t *testing.T) {
	dir := t.TempDir()
	old := (&Pool{dir: dir}).temporaryName()
	must(t, errors.Join(os.MkdirAll(old+"/data", 0o700), os.Mkdir(dir+"/tmp/photos", 0o700)))
	p := open(t, dir)
	current := p.temporaryName()
	must(t, errors.Join(os.Mkdir(current, 0o700), p.Sweep(), os.Remove(current)))
	checkOnly(t, p, "tmp/photos")
}

func TestUsedDiskBecomesNoPool(t *testing.T) {
	p := open(t, t.TempDir())
	for _, dir := range []string{"used/snapshots/monday", "empty/lost+found/1", "empty/volumes"} {
		must(t, os.MkdirAll(p.dir+"/pools/"+dir, 0o700))
	}
	if _, err := p.Named("used"); !errors.Is(err, ErrNoSpace) || !strings.Contains(err.Error(), "used/snapshots") {
		t.Errorf("got %v", err)
	}
	for _, name := range []string{"first", "second"} {
		named, err := p.Named("empty")
		must(t, err)
		create(t, named, name, Record{Kind: Directory})
	}
}

// Snapshots do not have the limits of the stream that backups use.
func TestCopyKeepsLargeAttributes(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	dir := t.TempDir()
	must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64m"))
	defer unix.Unmount(dir, unix.MNT_DETACH)
	p := open(t, dir)
	source, names := create(t, p, "source", Record{Kind: Directory}), []string{"trusted.a", "trusted.b", "trusted.c"}
	for _, name := range names {
		must(t, unix.Setxattr(source.Data(), name, make([]byte, 60000), 0))
	}
	snapshot, err := p.Create(t.Context(), Snapshots, "snapshot", source.Record, source)
	must(t, err)
	for _, name := range names {
		if n, err := unix.Getxattr(snapshot.Data(), name, nil); n != 60000 {
			t.Errorf("%s has %d bytes: %v", name, n, err)
		}
	}
}

// A volume that counted as missing would be reported as deleted, or created again.
func TestDamagedRecordIsNotAMissingVolume(t *testing.T) {
	p := open(t, t.TempDir())
	record := filepath.Join(create(t, p, "v", Record{Kind: Directory}).dir, recordFile)
	for _, damage := range []func() error{
		func() error { return os.WriteFile(record, []byte(`{"version": 2}`), 0o600) },
		func() error { return os.WriteFile(record, []byte("{"), 0o600) },
		func() error { return os.Remove(record) },
	} {
		must(t, damage())
		if _, err := p.Get(Volumes, "v"); err == nil || errors.Is(err, ErrNotFound) {
			t.Errorf("Get: %v", err)
		}
		if list, err := List(p.dir, Volumes); len(list) != 1 {
			t.Errorf("List: %v, %v", list, err)
		}
	}
}

func TestImagesKeepHeadroomOnTheDisk(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	dir := t.TempDir()
	must(t, unix.Mount("tmpfs", dir, "tmpfs", 0, "size=100m"))
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	p := open(t, dir)
	e := create(t, p, "v", Record{Kind: Image, Bytes: 60 << 20})
	if _, err := p.Create(t.Context(), Volumes, "w", e.Record, nil); !errors.Is(err, ErrNoSpace) {
		t.Errorf("second image: %v", err)
	}
	if err := p.Expand(e, 95<<20); !errors.Is(err, ErrNoSpace) {
		t.Errorf("expansion into the headroom: %v", err)
	}
	must(t, p.Expand(e, 80<<20))
	e, err := p.Get(Volumes, "v")
	must(t, err)
	if info, err := os.Stat(e.Data()); err != nil || info.Size() != 80<<20 || e.Bytes != 80<<20 {
		t.Errorf("after the expansion: %+v, %v, %v", e, info, err)
	}

	// A snapshot needs room only for the data. tmpfs counts an image as data once it has been expanded.
	must(t, p.Delete(e))
	e = create(t, p, "new", e.Record)
	image, err := os.OpenFile(e.Data(), os.O_WRONLY, 0)
	must(t, err)
	defer image.Close()
	_, err = image.WriteAt(make([]byte, 6<<20), 40<<20)
	must(t, err)
	_, err = p.Create(t.Context(), Snapshots, "first", e.Record, e)
	must(t, err)
	if _, err := p.Create(t.Context(), Snapshots, "second", e.Record, e); !errors.Is(err, ErrNoSpace) || !strings.Contains(err.Error(), "6Mi more") {
		t.Errorf("a snapshot into the headroom: %v", err)
	}
}

func TestSnapshotLeavesOutReservedBlocks(t *testing.T) {
	p := open(t, t.TempDir())
	e := create(t, p, "v", Record{Kind: Image, Bytes: 128 << 20})
	image, err := os.OpenFile(e.Data(), os.O_WRONLY|os.O_SYNC, 0)
	must(t, err)
	_, err = image.Write(make([]byte, 4<<20))
	must(t, errors.Join(err, unix.Fadvise(int(image.Fd()), 0, 0, unix.FADV_DONTNEED), image.Close()))
	for _, name := range []string{"first", "second"} {
		snapshot, err := p.Create(t.Context(), Snapshots, name, e.Record, e)
		must(t, err)
		if usage, err := snapshot.Usage(t.Context()); err != nil || usage.Bytes > 32<<20 {
			t.Errorf("the %s snapshot of 4Mi takes %s: %v", name, FormatBytes(usage.Bytes), err)
		}
	}
}
