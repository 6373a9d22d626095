package etcd_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// createPaths creates files below dir, and directories for the names that end with a slash.
func createPaths(t *testing.T, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700)
		if err == nil && !strings.HasSuffix(name, "/") {
			err = os.WriteFile(filepath.Join(dir, name), []byte("stray"), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startOnDisk(t *testing.T, dir string) *etcdtest.Member {
	t.Helper()
	return etcdtest.Start(t, 1, func(c *etcd.Config) { c.FS, c.DataDir = vfs.Default, dir })[0]
}

// openError returns the error with which a member fails to open.
func openError(t *testing.T, cfg etcd.Config) error {
	t.Helper()
	cfg.PeerListeners = []net.Listener{porttest.Listen(t)}
	m, err := etcd.Open(within(t), cfg)
	if err == nil {
		t.Fatalf("the member opened; closing it: %v", m.Close())
	}
	return err
}

func singleMember(dir string) etcd.Config {
	urls := []string{"http://127.0.0.1:1"}
	return etcd.Config{Name: "a", DataDir: dir, InitialCluster: "a=" + urls[0], PeerURLs: urls, ClientURLs: urls}
}

// A member starts, restarts and is recovered in the directories that operators prepare, and its
// data stays on the disk that they chose.
func TestDataDirLayouts(t *testing.T) {
	for name, tc := range map[string]struct {
		paths    []string
		link     string // a link to "disk"
		mount    string
		identity string
	}{
		"volume":                  {paths: []string{"data/lost+found/", "data/.gitkeep"}, identity: "data/member"},
		"linked data directory":   {paths: []string{"disk/"}, link: "data", identity: "disk/member"},
		"wiped member":            {paths: []string{"data/member/"}, identity: "data/member"},
		"member with stray files": {paths: []string{"data/member/lost+found/", "data/member/.gitkeep"}, identity: "data/member/member"},
		"wiped nested member":     {paths: []string{"data/member/member/"}, identity: "data/member/member"},
		"linked member":           {paths: []string{"data/", "disk/"}, link: "data/member", identity: "disk/member"},
		"mounted member":          {paths: []string{"data/member/"}, mount: "data/member", identity: "data/member/member"},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			dir, home := filepath.Join(top, "data"), filepath.Join(top, tc.identity)
			createPaths(t, top, tc.paths...)
			if tc.link != "" {
				noError(t, os.Symlink(filepath.Join(top, "disk"), filepath.Join(top, tc.link)))
			}
			if point := filepath.Join(top, tc.mount); tc.mount != "" {
				if err := syscall.Mount(point, point, "", syscall.MS_BIND, ""); errors.Is(err, fs.ErrPermission) {
					t.Skip("mounting needs root")
				} else {
					noError(t, err)
				}
				t.Cleanup(func() { noError(t, syscall.Unmount(point, syscall.MNT_DETACH)) })
			}
			m := startOnDisk(t, dir)
			put(t, m, "a", "1", 0)
			noError(t, m.Stop())
			createPaths(t, home, "notes", "wal/lost+found/", "wal/.nfs0001", "store/lost+found/", "snapshot/.DS_Store")
			if m = m.Restart(t); get(t, m, "a") != "1" {
				t.Error("the data is gone after a restart")
			}
			noError(t, m.Stop())

			recovery, err := etcd.OpenRecovery(etcd.RecoveryConfig{DataDir: dir})
			noError(t, err)
			recovered, err := recovery.Run()
			noError(t, err)
			if cluster, err := etcd.ClusterOf(dir); cluster != recovered.Cluster {
				t.Errorf("the directory belongs to cluster %x, want %x: %v", cluster, recovered.Cluster, err)
			}
			if m = m.Restart(t); get(t, m, "a") != "1" {
				t.Error("the data is gone after a recovery")
			}
			for _, path := range append(tc.paths, tc.identity+"/identity") {
				_, err := os.Stat(filepath.Join(top, path))
				noError(t, err)
			}
		})
	}
}

// A directory that may hold data is never mistaken for an empty one.
func TestDataDirRejections(t *testing.T) {
	for want, prepare := range map[string]func(dir string){
		"is its disk mounted?": func(dir string) {
			createPaths(t, dir, "./")
			noError(t, os.Symlink("unmounted", filepath.Join(dir, "member")))
		},
		"must be a directory": func(dir string) { createPaths(t, filepath.Dir(dir), "data") },
		"not a directory":     func(dir string) { createPaths(t, dir, "member") },
		"belongs to an etcd":  func(dir string) { createPaths(t, dir, "member/snap/db") },
		"identity is missing": func(dir string) { createPaths(t, dir, "member/snapshot/1.snap") },
		"another process":     func(dir string) { startOnDisk(t, dir) },
	} {
		dir := filepath.Join(t.TempDir(), "data")
		prepare(dir)
		if err := openError(t, singleMember(dir)); !strings.Contains(err.Error(), want) {
			t.Errorf("got %q, want %q", err, want)
		}
	}
}

// deniedFS is a file system on which another user owns everything below a path. Tests run as root,
// for whom real permissions do not count.
type deniedFS struct {
	vfs.FS
	path string
}

func (d deniedFS) check(name string) error {
	if strings.HasPrefix(name, d.path) {
		return &fs.PathError{Op: "open", Path: name, Err: syscall.EACCES}
	}
	return nil
}

func (d deniedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if err := d.check(name); err != nil {
		return nil, err
	}
	return d.FS.Open(name, options...)
}

func (d deniedFS) Lock(name string) (io.Closer, error) {
	if err := d.check(name); err != nil {
		return nil, err
	}
	return d.FS.Lock(name)
}

// Files of another user are reported as such. They are neither damage to repair nor a second
// process.
func TestForeignOwner(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	put(t, m, "a", "1", 0)
	noError(t, m.Stop())
	for _, path := range []string{"lock", "member/identity", "member/wal/", "member/store/", "member/store/db-000001/MANIFEST"} {
		cfg := m.Config
		cfg.FS = deniedFS{cfg.FS, "data/" + path}
		if err := openError(t, cfg); !errors.Is(err, fs.ErrPermission) || strings.Contains(err.Error(), "another process") {
			t.Errorf("%s: %v", path, err)
		}
	}
	id := m.ID()
	if m = m.Restart(t); get(t, m, "a") != "1" || m.ID() != id {
		t.Error("the failed starts changed the member")
	}
}

func TestDamagedSnapshotsAreBounded(t *testing.T) {
	dir := t.TempDir()
	m := startOnDisk(t, dir)
	noError(t, m.Stop())
	snapshots := filepath.Join(dir, "member", "snapshot")
	name := func(index int) string { return fmt.Sprintf("%016x-%016x.snap.damaged", index, 2) }
	createPaths(t, snapshots, name(9), name(300), name(20))
	m.Restart(t)
	left, err := filepath.Glob(filepath.Join(snapshots, "*.damaged"))
	if want := []string{filepath.Join(snapshots, name(300))}; !slices.Equal(left, want) {
		t.Errorf("left %v, %v; want %v", left, err, want)
	}
}
