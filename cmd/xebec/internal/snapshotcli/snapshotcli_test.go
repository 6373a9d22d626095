package snapshotcli

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/backup/target"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/wait"
)

// store is a single member that archives to a directory.
type store struct {
	*etcdtest.Member
	client   *clientv3.Client
	archiver *backup.Archiver
	stop     func() // stops the archiver
}

// fencedTarget lets a test wait for the uploads that a stopped archiver has abandoned.
type fencedTarget struct {
	backup.Target
	uploads sync.RWMutex
}

func (f *fencedTarget) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if !f.uploads.TryRLock() {
		return context.Canceled
	}
	defer f.uploads.RUnlock()
	return f.Target.Put(ctx, name, content, size)
}

func startStore(t *testing.T, dir string, snapshotInterval time.Duration) *store {
	return archive(t, etcdtest.Start(t, 1, nil)[0], dir, snapshotInterval)
}

func archive(t *testing.T, member *etcdtest.Member, dir string, snapshotInterval time.Duration) *store {
	directory, err := target.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	to := &fencedTarget{Target: directory}
	s := &store{Member: member}
	s.client = s.Client(t)
	s.archiver = backup.New(backup.Config{Source: s.Member.Member, Target: to, Interval: 5 * time.Millisecond, SnapshotInterval: snapshotInterval})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- s.archiver.Run(ctx) }()
	s.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		to.uploads.Lock()
	})
	t.Cleanup(s.stop)
	return s
}

// write returns the revision of a new write, once that is archived.
func (s *store) write(t *testing.T) int64 {
	t.Helper()
	r, err := s.client.Put(t.Context(), "key", "value")
	if err == nil {
		err = wait.Until(t.Context(), 2*time.Minute, func(context.Context) error {
			if status := s.archiver.Status(); status.Revision < r.Header.Revision {
				return errors.New(status.String())
			}
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return r.Header.Revision
}

func newMember(t *testing.T) etcd.Restore {
	const url = "http://127.0.0.1:2380"
	return etcd.Restore{Name: "new", DataDir: filepath.Join(t.TempDir(), "data"), InitialCluster: "new=" + url, PeerURLs: []string{url}}
}

// expect runs a command and checks that it fails or not, and that its output or error has the texts.
func expect(t *testing.T, command func(context.Context, io.Writer) error, succeeds bool, texts ...string) {
	t.Helper()
	var out strings.Builder
	err := command(t.Context(), &out)
	if fmt.Fprint(&out, err); (err == nil) != succeeds {
		t.Errorf("want success to be %v, got:\n%s", succeeds, &out)
	}
	for _, text := range texts {
		if !strings.Contains(out.String(), text) {
			t.Errorf("want %q, got:\n%s", text, &out)
		}
	}
}

func TestSnapshotFile(t *testing.T) {
	s, path := startStore(t, t.TempDir(), time.Hour), filepath.Join(t.TempDir(), "saved.db")
	revision := s.write(t)
	cfg := clientv3.Config{Endpoints: []string{s.Address}}
	expect(t, func(ctx context.Context, w io.Writer) error { return Save(ctx, w, cfg, path) }, true, "saved "+path)
	expect(t, func(_ context.Context, w io.Writer) error { return Status(w, path) }, true, fmt.Sprint("revision  ", revision))

	r := Restore{Member: newMember(t), MarkCompacted: true}
	r.Member.Path, r.Member.Skip, r.Member.SkipHashCheck = path, 1000, true
	expect(t, r.Run, true, fmt.Sprint("has revision ", revision+1000))

	info, err := os.Stat(path)
	if err != nil || os.Truncate(path, info.Size()-sha256.Size) != nil {
		t.Fatal("cannot remove the hash:", err)
	}
	r = Restore{Member: newMember(t)}
	r.Member.Path = path
	expect(t, r.Run, true, "ends without a SHA-256")
}

func TestSaveFailsIfTheMemberIsDown(t *testing.T) {
	dir := t.TempDir()
	cfg := clientv3.Config{Endpoints: []string{"unix://" + filepath.Join(dir, "missing")}, DialTimeout: time.Second}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := Save(ctx, io.Discard, cfg, filepath.Join(dir, "saved.db")); err == nil || !strings.Contains(err.Error(), "check the endpoints") {
		t.Errorf("got %v, want advice to check the endpoints", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestDamagedArchive(t *testing.T) {
	from := Archives{Target: t.TempDir()}
	snapshots := func() []string {
		names, _ := filepath.Glob(from.Target + "/*/snapshot/0*") // the pattern is valid
		return names
	}
	s := startStore(t, from.Target, 10*time.Millisecond)
	last := s.write(t)
	for len(snapshots()) < 2 {
		last = s.write(t)
	}
	s.stop()
	expect(t, from.Verify, true, fmt.Sprint("the newest restorable state is revision ", last))
	expect(t, from.List, true, fmt.Sprintf("-%d ", last))

	all := snapshots()
	if err := os.Truncate(all[len(all)-1], 0); err != nil {
		t.Fatal(err)
	}
	expect(t, from.Verify, false, filepath.Base(all[len(all)-1]), fmt.Sprint("the newest restorable state is revision ", last))
	expect(t, Restore{Member: newMember(t), From: from}.Run, true, "using an older snapshot", fmt.Sprint("restored revision ", last))
	expect(t, Restore{Member: newMember(t), From: from, Revision: last + 1}.Run, false, "the history ends at")

	if err := os.RemoveAll(filepath.Dir(all[0])); err != nil {
		t.Fatal(err)
	}
	expect(t, from.Verify, false, "no intact snapshot", "nothing that can be restored")
	expect(t, from.List, true, "none")
	expect(t, Restore{Member: newMember(t), From: from}.Run, false, "no intact snapshot")
}

func TestSharedTarget(t *testing.T) {
	from := Archives{Target: t.TempDir()}
	a, b := startStore(t, from.Target, time.Hour), startStore(t, from.Target, time.Hour)
	a.write(t)
	b.write(t)
	a.write(t)
	last := b.write(t)
	expect(t, Restore{Member: newMember(t), From: from}.Run, false, "choose one with --archive")

	var err error
	if from.Name, err = b.ArchiveName(t.Context()); err != nil {
		t.Fatal(err)
	}
	expect(t, func(ctx context.Context, w io.Writer) error { return from.Prune(ctx, w, 0) }, true, "removed 0 objects")
	expect(t, Restore{Member: newMember(t), From: from}.Run, true, fmt.Sprintf("restored revision %d of archive %s", last, from.Name))
	from.Name = "other"
	expect(t, from.List, false, `has no archive "other"`)
}

func TestOnlyARestoredClusterHidesAnArchive(t *testing.T) {
	from := Archives{Target: t.TempDir()}
	first := startStore(t, from.Target, time.Hour)
	early := first.write(t)
	for range 3 {
		first.write(t)
	}
	end := func(s *store, name string) { // Archives of the same second have no order.
		s.stop()
		if err := os.Rename(filepath.Join(from.Target, s.CurrentArchive()), filepath.Join(from.Target, name)); err != nil {
			t.Fatal(err)
		}
	}
	end(first, "20200101T000000Z-00000000")

	r := Restore{Member: newMember(t), From: from, Revision: early}
	expect(t, r.Run, true)
	restored := archive(t, etcdtest.Start(t, 1, func(c *etcd.Config) { c.FS, c.DataDir = vfs.Default, r.Member.DataDir })[0], from.Target, time.Hour)
	last := restored.write(t)
	end(restored, "20200102T000000Z-00000000")
	expect(t, Restore{Member: newMember(t), From: from}.Run, true, fmt.Sprint("restored revision ", last, " of archive 20200102"))

	startStore(t, from.Target, time.Hour).write(t)
	expect(t, Restore{Member: newMember(t), From: from}.Run, false, "began empty or lost writes")
}

func TestSuccessorMayOverlapBriefly(t *testing.T) {
	from := Archives{Target: t.TempDir()}
	first := startStore(t, from.Target, time.Hour)
	first.write(t)
	r := Restore{Member: newMember(t), From: from}
	r.Member.Skip = 1000
	expect(t, r.Run, true)
	last := archive(t, etcdtest.Start(t, 1, func(c *etcd.Config) { c.FS, c.DataDir = vfs.Default, r.Member.DataDir })[0], from.Target, time.Hour).write(t)
	first.write(t)
	first.stop()
	if err := os.Rename(filepath.Join(from.Target, first.CurrentArchive()), filepath.Join(from.Target, "20200101T000000Z-00000000")); err != nil {
		t.Fatal(err)
	}
	expect(t, Restore{Member: newMember(t), From: from}.Run, true, fmt.Sprint("restored revision ", last))
}

func TestRestoreRejects(t *testing.T) {
	from, file := Archives{Target: t.TempDir()}, etcd.Restore{Path: "saved.db"}
	for want, r := range map[string]Restore{
		"either a snapshot file or --from": {Member: file, From: from},
		"need --from":                      {Member: file, Revision: 5},
		"needs --bump-revision":            {Member: file, MarkCompacted: true},
		"only to a snapshot file":          {Member: etcd.Restore{SkipHashCheck: true}, From: from},
		"name a --revision":                {Member: etcd.Restore{InitialCluster: "a=x,b=y"}, From: from},
		"must not be negative":             {From: from, Revision: -1},
		"in the future":                    {From: from, Time: "2999-01-01T00:00:00Z"},
		"neither a duration":               {From: from, Time: "yesterday"},
		"no such file or directory":        {From: Archives{Target: filepath.Join(from.Target, "typo")}},
		"has no archives":                  {From: from, Time: "10m"},
	} {
		expect(t, r.Run, false, want)
	}
}
