package backup_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// waitTimeout is how long a test waits for something that must happen.
const waitTimeout = 2 * time.Minute

// archive runs an archiver for each member until stop is called.
func archive(t *testing.T, members []*etcdtest.Member, to backup.Target, configure func(*backup.Config)) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, m := range members {
		cfg := backup.Config{Source: m.Member, Target: to, Interval: 5 * time.Millisecond}
		if configure != nil {
			configure(&cfg)
		}
		running.Go(func() {
			if err := backup.New(cfg).Run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	stop = sync.OnceFunc(func() { cancel(); running.Wait() })
	t.Cleanup(stop)
	return stop
}

func put(t *testing.T, m *etcdtest.Member, key, value string) kv.Revision {
	t.Helper()
	for end := time.Now().Add(waitTimeout); ; {
		r, err := m.Txn(t.Context(), &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte(key), Value: []byte(value)}}}})
		if err == nil {
			return r.Revision
		}
		if !errors.Is(err, kv.ErrTimeout) && !errors.Is(err, kv.ErrNoLeader) || time.Now().After(end) {
			t.Fatalf("put %s: %v", key, err)
		}
	}
}

var everything = kv.Span{Key: []byte{1}, End: []byte{255}}

func content(t *testing.T, m *etcdtest.Member, revision kv.Revision) []kv.KeyValue {
	t.Helper()
	r, err := m.Range(t.Context(), &kv.RangeRequest{Span: everything, Revision: revision, Serializable: revision > 0})
	if err != nil {
		t.Fatalf("read revision %d: %v", revision, err)
	}
	return r.KVs
}

// restore runs a new member with the state of a moment.
func restore(t *testing.T, from backup.Target, m backup.Moment) (*etcdtest.Member, error) {
	t.Helper()
	archives, err := backup.Archives(t.Context(), from)
	if err != nil || len(archives) == 0 {
		t.Fatalf("archives %v, %v", archives, err)
	}
	h, err := archives[len(archives)-1].Find(t.Context(), m)
	if err != nil {
		return nil, err
	}
	defer h.Snapshot.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	url := "http://" + l.Addr().String()
	r := etcd.Restore{
		History: &etcd.History{Meta: h.Meta, Snapshot: h.Snapshot, Entries: h.Entries, Revision: kv.Revision(m.Revision)},
		Name:    "new", DataDir: filepath.Join(t.TempDir(), "data"), InitialCluster: "new=" + url, PeerURLs: []string{url},
	}
	if _, err := r.Run(); err != nil {
		l.Close()
		return nil, err
	}
	return etcdtest.Run(t, etcd.Config{Name: "new", DataDir: r.DataDir, InitialCluster: r.InitialCluster, PeerURLs: r.PeerURLs}, l), nil
}

// Clients write concurrently, so that entries hold several revisions, and the leader changes. Each
// revision can be restored exactly.
func TestRestoreRevisions(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	to := newMemory()
	stop := archive(t, members, to, func(c *backup.Config) { c.SnapshotInterval = 100 * time.Millisecond })
	// A leader change during the upload of the first snapshot would leave a gap.
	waittest.UntilTrue(t, "the archive begins", func() bool {
		archives, err := backup.Archives(t.Context(), to)
		return err == nil && len(archives) == 1 && len(archives[0].Snapshots) > 0
	})
	const rounds = 4
	for round := range rounds {
		var clients sync.WaitGroup
		for c := range 8 {
			clients.Go(func() {
				for i := range 20 {
					put(t, members[c%3], fmt.Sprint("key", i%5, c), fmt.Sprint(round, i))
				}
			})
		}
		clients.Wait()
		for i, m := range members { // one of them leads
			if err := m.MoveLeader(t.Context(), members[(i+1)%3].ID()); err == nil {
				break
			}
		}
	}
	last := put(t, members[0], "last", "1")
	waittest.UntilTrue(t, "the last revision is archived", func() bool {
		archives, err := backup.Archives(t.Context(), to)
		if err != nil || len(archives) != 1 {
			return false
		}
		e, err := archives[0].Extent(t.Context())
		return err == nil && e.Last >= int64(last)
	})
	stop()

	archives, err := backup.Archives(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	if damage, gaps := archives[0].Verify(t.Context()), archives[0].Gaps(); len(damage)+len(gaps) > 0 {
		t.Errorf("damage %v, gaps %v", damage, gaps)
	}
	first, err := archives[0].Extent(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for revision := kv.Revision(first.First); revision <= last; revision += (last-kv.Revision(first.First))/5 + 1 {
		again, err := restore(t, to, backup.Moment{Revision: int64(revision)})
		if err != nil {
			t.Fatalf("revision %d: %v", revision, err)
		}
		if got, want := content(t, again, 0), content(t, members[0], revision); !reflect.DeepEqual(got, want) || again.Revision() != revision {
			t.Errorf("revision %d came back as revision %d:\n%v\nwant\n%v", revision, again.Revision(), got, want)
		}
	}
	again, err := restore(t, to, backup.Moment{})
	if err != nil {
		t.Fatal(err)
	}
	if got := content(t, again, 0); !reflect.DeepEqual(got, content(t, members[0], 0)) {
		t.Errorf("the newest revision came back as %v", got)
	}
	if _, err := restore(t, to, backup.Moment{Revision: int64(last) + 1}); err == nil {
		t.Error("a revision that never was came back")
	}
	if _, err := restore(t, to, backup.Moment{Time: time.Unix(1, 0)}); !errors.Is(err, backup.ErrNotInArchive) {
		t.Errorf("a time before the archive: %v", err)
	}
}

// Restoring a time gives the state at that time.
func TestRestoreTime(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	to := newMemory()
	stop := archive(t, []*etcdtest.Member{m}, to, nil)
	extent := func() backup.Extent {
		archives, err := backup.Archives(t.Context(), to)
		if err != nil || len(archives) == 0 {
			return backup.Extent{}
		}
		e, err := archives[0].Extent(t.Context())
		if err != nil {
			return backup.Extent{} // it is being written
		}
		return e
	}
	before := put(t, m, "a", "before")
	waittest.UntilTrue(t, "it is archived", func() bool { return extent().Last >= int64(before) })
	between := time.Now()
	after := put(t, m, "a", "after")
	waittest.UntilTrue(t, "it is archived", func() bool { return extent().Last >= int64(after) })
	stop()
	for at, want := range map[time.Time]string{between: "before", time.Now(): "after"} {
		again, err := restore(t, to, backup.Moment{Time: at})
		if err != nil {
			t.Fatal(err)
		}
		if got := content(t, again, 0); len(got) != 1 || string(got[0].Value) != want {
			t.Errorf("at %v: %v, want %q", at, got, want)
		}
	}
}

// The cluster keeps running while the target fails, and the archive catches up afterwards.
func TestTargetFails(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	to := newMemory()
	stop := archive(t, []*etcdtest.Member{m}, to, nil)
	archived := func(revision kv.Revision) func() bool {
		return func() bool {
			archives, err := backup.Archives(t.Context(), to)
			if err != nil || len(archives) == 0 {
				return false
			}
			e, err := archives[0].Extent(t.Context())
			return err == nil && e.Last >= int64(revision)
		}
	}
	waittest.UntilTrue(t, "the first write is archived", archived(put(t, m, "a", "1")))
	to.intercept(refuse("put", ""))
	for i := range 20 {
		put(t, m, "b", fmt.Sprint(i))
	}
	to.intercept(nil)
	last := put(t, m, "c", "1")
	waittest.UntilTrue(t, "the last write is archived", archived(last))
	stop()
	again, err := restore(t, to, backup.Moment{Revision: int64(last) - 5})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := content(t, again, 0), content(t, m, last-5); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Prune deletes what is older than the retention period, and nothing else.
func TestPrune(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	to := newMemory()
	stop := archive(t, []*etcdtest.Member{m}, to, func(c *backup.Config) { c.SnapshotInterval = 10 * time.Millisecond })
	snapshots := func() int {
		archives, err := backup.Archives(t.Context(), to)
		if err != nil || len(archives) == 0 {
			return 0
		}
		return len(archives[0].Snapshots)
	}
	waittest.UntilTrue(t, "there are some snapshots", func() bool { put(t, m, "a", "1"); return snapshots() >= 4 })
	since := time.Now()
	before := m.Revision()
	last := put(t, m, "a", "2")
	waittest.UntilTrue(t, "there are more", func() bool { last = put(t, m, "a", "3"); return snapshots() >= 7 })
	stop()
	count, size, err := backup.Prune(t.Context(), to, since)
	if err != nil || count < 3 || size == 0 {
		t.Errorf("removed %d objects, %d bytes, %v", count, size, err)
	}
	for _, revision := range []kv.Revision{before, before + 1, last} {
		again, err := restore(t, to, backup.Moment{Revision: int64(revision)})
		if err != nil {
			t.Fatalf("revision %d: %v", revision, err)
		}
		if got, want := content(t, again, 0), content(t, m, revision); !reflect.DeepEqual(got, want) {
			t.Errorf("revision %d: %v, want %v", revision, got, want)
		}
	}
	if again, _, err := backup.Prune(t.Context(), to, since); again != 0 || err != nil {
		t.Errorf("the second time removed %d, %v", again, err)
	}
}
