package etcd_test

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/dbfile"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/store"
)

// tree returns the paths below dir, relative to it.
func tree(t *testing.T, dir string) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

func TestRestoreDirectories(t *testing.T) {
	old := etcdtest.Start(t, 1, nil)[0]
	put(t, old, "colour", "blue", 0)
	file := export(t, old)
	restoreTo := func(dir, url string) etcd.Restore {
		return etcd.Restore{Path: file, Name: "new", DataDir: dir, InitialCluster: "new=" + url, PeerURLs: []string{url}}
	}
	const url = "http://127.0.0.1:2380" // for members that never run

	for name, prepare := range map[string]func(dir string) error{
		"empty": func(dir string) error { return os.Mkdir(dir, 0o700) },
		"stray files": func(dir string) error {
			return errors.Join(os.MkdirAll(dir+"/lost+found", 0o700), os.WriteFile(dir+"/notes", nil, 0o600))
		},
		"symbolic link":    func(dir string) error { return errors.Join(os.Mkdir(dir+".disk", 0o700), os.Symlink(dir+".disk", dir)) },
		"wiped member":     func(dir string) error { return os.MkdirAll(dir+"/member", 0o700) },
		"member is a disk": func(dir string) error { return os.MkdirAll(dir+"/member/lost+found", 0o700) },
	} {
		t.Run(name, func(t *testing.T) {
			dir, l := filepath.Join(t.TempDir(), "data"), porttest.Listen(t)
			if err := prepare(dir); err != nil {
				t.Fatal(err)
			}
			r := restoreTo(dir, "http://"+l.Addr().String())
			if _, err := r.Run(); err != nil {
				t.Fatal(err)
			}
			if _, err := r.Run(); err == nil {
				t.Error("a second restore replaced the first")
			}
			m := etcdtest.Run(t, etcd.Config{Name: r.Name, DataDir: dir, InitialCluster: r.InitialCluster, PeerURLs: r.PeerURLs}, l)
			if got := get(t, m, "colour"); got != "blue" {
				t.Errorf("the restored key has the value %q", got)
			}
		})
	}

	t.Run("a failure leaves the directory as it was", func(t *testing.T) {
		parent := t.TempDir()
		if err := errors.Join(os.MkdirAll(parent+"/existing/lost+found", 0o700), os.MkdirAll(parent+"/recovering/member.recovered", 0o700)); err != nil {
			t.Fatal(err)
		}
		before := tree(t, parent)
		for _, dir := range []string{"existing", "missing", "recovering"} {
			r := restoreTo(filepath.Join(parent, dir), url)
			if dir != "recovering" {
				r.Path += ".missing"
			}
			if _, err := r.Run(); err == nil {
				t.Errorf("%s: no error", dir)
			}
		}
		if after := tree(t, parent); !slices.Equal(before, after) {
			t.Errorf("the directories changed from %v to %v", before, after)
		}
	})

	t.Run("no empty cluster starts after an interrupted restore", func(t *testing.T) {
		dir, crashed := t.TempDir(), filepath.Join(t.TempDir(), "data")
		r := restoreTo(dir, url)
		r.Inspect = func(*store.Store) error { // keep the names that a kill -9 would leave now
			entries, err := os.ReadDir(dir)
			for _, e := range entries {
				if e.Name() != "lock" {
					err = errors.Join(err, os.MkdirAll(filepath.Join(crashed, e.Name()), 0o700))
				}
			}
			return err
		}
		if _, err := r.Run(); err != nil {
			t.Fatal(err)
		}
		if slices.Contains(tree(t, dir), "member.restoring") {
			t.Error("the marker outlives the restore")
		}
		_, err := etcd.Open(t.Context(), etcd.Config{
			Name: r.Name, DataDir: crashed, InitialCluster: r.InitialCluster, PeerURLs: r.PeerURLs, ClientURLs: []string{url},
			PeerListeners: []net.Listener{porttest.Listen(t)},
		})
		if err == nil || !strings.Contains(err.Error(), "was interrupted") {
			t.Errorf("the member's start: %v", err)
		}
	})

	t.Run("the files belong to the directory's owner", func(t *testing.T) {
		dir, owner := t.TempDir(), os.Geteuid()
		if owner == 0 {
			owner = 65534
		}
		if err := os.Chown(dir, owner, -1); err != nil {
			t.Fatal(err)
		}
		if _, err := restoreTo(dir, url).Run(); err != nil {
			t.Fatal(err)
		}
		for _, path := range tree(t, dir) {
			if info, err := os.Stat(filepath.Join(dir, path)); err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != owner {
				t.Errorf("%s does not belong to user %d: %v", path, owner, err)
			}
		}
	})

	t.Run("a wrong hash", func(t *testing.T) {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		content = append(content, make([]byte, sha256.Size)...)
		r := restoreTo(t.TempDir(), url)
		r.Path = filepath.Join(t.TempDir(), "wrong.db")
		if err := os.WriteFile(r.Path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Run(); !errors.Is(err, dbfile.ErrHash) {
			t.Errorf("with the check: %v", err)
		}
		r.SkipHashCheck = true
		if _, err := r.Run(); err != nil {
			t.Errorf("without the check: %v", err)
		}
	})
}
