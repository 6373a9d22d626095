package etcd_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/porttest"
)

var keep = flag.Bool("keep-directory", false, "write testdata/directory-1.tar.gz anew, with the formats of this program")

// archive is the name of the directory with a format, as a power cut left it.
func archive(format int) string { return fmt.Sprintf("testdata/directory-%d.tar.gz", format) }

// Every format that was ever released can still be read.
func TestOldDirectories(t *testing.T) {
	if *keep {
		keepDirectory(t)
	}
	files, err := filepath.Glob("testdata/directory-*.tar.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("no directories: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			m := run(t, unpack(t, file))
			c := m.Client(t)
			ctx := within(t)
			now, err := c.Get(ctx, "k", clientv3.WithPrefix())
			if err != nil || now.Count != 2 || string(now.Kvs[0].Value) != "3" || now.Kvs[1].Lease != 77 {
				t.Errorf("keys %v, %v", now, err)
			}
			if old, err := c.Get(ctx, "k", clientv3.WithRev(3)); err != nil || string(old.Kvs[0].Value) != "2" {
				t.Errorf("an old revision: %v, %v", old, err)
			}
			if _, err := c.Get(ctx, "k", clientv3.WithRev(2)); err == nil {
				t.Error("a compacted revision can be read")
			}
			if l, err := c.TimeToLive(ctx, 77); err != nil || l.GrantedTTL != 1_000_000 {
				t.Errorf("lease %v, %v", l, err)
			}
			if u, err := c.UserGet(ctx, "ann"); err != nil || len(u.Roles) != 1 || u.Roles[0] != "reader" {
				t.Errorf("user %v, %v", u, err)
			}
			if a := m.Alarms(); len(a) != 1 || a[0] != (etcd.Alarm{Kind: 9, Member: 8}) {
				t.Errorf("alarms %v", a)
			}
			if _, err := c.Put(ctx, "new", "1"); err != nil {
				t.Errorf("put: %v", err)
			}
		})
	}
}

// A directory with a newer format is left unchanged.
func TestNewerDirectory(t *testing.T) {
	disk := unpack(t, archive(1))
	name := "data/member/identity"
	content := read(t, disk, name)
	var identity map[string]any
	if err := json.Unmarshal(content, &identity); err != nil {
		t.Fatal(err)
	}
	identity["format"] = 2
	changed, err := json.Marshal(identity)
	if err != nil {
		t.Fatal(err)
	}
	write(t, disk, name, bytes.Clone(changed)) // this disk may scramble what it was given
	listener := porttest.Listen(t)
	cfg := config(disk, listener)
	cfg.PeerListeners = []net.Listener{listener}
	_, err = etcd.Open(t.Context(), cfg)
	if err == nil || !strings.Contains(err.Error(), "a newer version of this program wrote data/member") {
		t.Errorf("opened with %v", err)
	}
	if got := read(t, disk, name); string(got) != string(changed) {
		t.Errorf("the directory was changed: %q, want %q", got, changed)
	}
}

// keepDirectory writes some data of every kind to a member, and copies its disk while it runs.
func keepDirectory(t *testing.T) {
	disk := vfs.NewCrashableMem()
	m := run(t, disk)
	c := m.Client(t)
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3 { // revisions 2 to 4
		must(c.Put(ctx, "k", fmt.Sprint(i+1)))
	}
	must(c.Do(ctx, clientv3.OpGet("k")))
	_, _, err := m.GrantLease(ctx, 77, 1_000_000)
	must(nil, err)
	must(c.Put(ctx, "k2", "leased", clientv3.WithLease(77)))
	must(c.Put(ctx, "gone", ""))
	must(c.Delete(ctx, "gone"))
	must(c.Compact(ctx, 3, clientv3.WithCompactPhysical()))
	must(c.RoleAdd(ctx, "reader"))
	must(c.UserAdd(ctx, "ann", "secret"))
	must(c.UserGrantRole(ctx, "ann", "reader"))
	must(nil, m.RaiseAlarm(ctx, etcd.Alarm{Kind: 9, Member: 8}))

	var files []string
	crashed := disk.CrashClone(vfs.CrashCloneCfg{})
	walk(t, crashed, "data", func(name string) { files = append(files, name) })
	if err := os.MkdirAll("testdata", 0o755); err != nil {
		t.Fatal(err)
	}
	out, err := os.Create(archive(1))
	if err != nil {
		t.Fatal(err)
	}
	packed, err := gzip.NewWriterLevel(out, gzip.BestCompression)
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(packed)
	for _, name := range files {
		content := read(t, crashed, name)
		must(nil, w.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content))}))
		must(w.Write(content))
	}
	must(nil, errors.Join(w.Close(), packed.Close(), out.Close()))
}

func walk(t *testing.T, disk vfs.FS, dir string, file func(string)) {
	t.Helper()
	names, err := disk.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		name = disk.PathJoin(dir, name)
		info, err := disk.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		if info.IsDir() {
			walk(t, disk, name, file)
		} else {
			file(name)
		}
	}
}

func unpack(t *testing.T, file string) vfs.FS {
	t.Helper()
	in, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	packed, err := gzip.NewReader(in)
	if err != nil {
		t.Fatal(err)
	}
	disk := vfs.NewMem()
	for r := tar.NewReader(packed); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return disk
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		if err := disk.MkdirAll(disk.PathDir(header.Name), 0o755); err != nil {
			t.Fatal(err)
		}
		write(t, disk, header.Name, content)
	}
}

func read(t *testing.T, disk vfs.FS, name string) []byte {
	t.Helper()
	file, err := disk.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	content, err := io.ReadAll(file)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func write(t *testing.T, disk vfs.FS, name string, content []byte) {
	t.Helper()
	file, err := disk.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	_, err = file.Write(content)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		t.Fatal(err)
	}
}

func config(disk vfs.FS, l net.Listener) etcd.Config {
	url := "http://" + l.Addr().String()
	return etcd.Config{Name: "m0", DataDir: "data", FS: disk, InitialCluster: "m0=" + url, PeerURLs: []string{url}, ClientURLs: []string{url}}
}

func run(t *testing.T, disk vfs.FS) *etcdtest.Member {
	t.Helper()
	listener := porttest.Listen(t)
	return etcdtest.Run(t, config(disk, listener), listener)
}
