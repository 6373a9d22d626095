package etcd_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// Two of three members are lost permanently. The third becomes a new cluster with every
// acknowledged write, including those that are only in its log, and the old members cannot rejoin
// it.
func TestRecover(t *testing.T) {
	members := etcdtest.Start(t, 3, func(c *etcd.Config) { c.FS = vfs.NewCrashableMem() })
	survivor := members[(leader(t, members)+1)%3] // a follower, which hears last what is committed
	if _, _, err := survivor.GrantLease(within(t), 7, 1000); err != nil {
		t.Fatal(err)
	}
	put(t, survivor, "leased", "1", 7)
	if err := survivor.ChangeAuth(within(t), &auth.Change{Do: auth.AddUser, User: "somebody", NoPassword: true}); err != nil {
		t.Fatal(err)
	}
	for i := range 50 {
		put(t, survivor, fmt.Sprint("key", i), fmt.Sprint(i), 0)
	}
	revision := survivor.Revision()

	if _, err := etcd.OpenRecovery(etcd.RecoveryConfig{FS: survivor.Config.FS, DataDir: "data"}); err == nil || !strings.Contains(err.Error(), "stop the member first") {
		t.Fatalf("recover a running member: %v", err)
	}
	// After a power failure, what the store had not flushed is only in the log.
	disk := survivor.Config.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	for _, m := range members {
		if err := m.Stop(); err != nil {
			t.Fatal(err)
		}
	}

	r, err := etcd.OpenRecovery(etcd.RecoveryConfig{FS: disk, DataDir: "data", Skip: 1000})
	if err != nil {
		t.Fatal(err)
	}
	if r.Member.ID != survivor.ID() || r.Cluster != survivor.ClusterID() || len(r.Others) != 2 {
		t.Errorf("recovers %+v of cluster %x, without %+v", r.Member, r.Cluster, r.Others)
	}
	done, err := r.Run()
	if err != nil {
		t.Fatal(err)
	}
	if done.Revision != revision+1000 || done.Cluster == survivor.ClusterID() {
		t.Errorf("recovered %+v, was at revision %d of cluster %x", done, revision, survivor.ClusterID())
	}

	log := new(safeBuffer)
	survivor.Config.FS = disk
	survivor.Config.Logger = slog.New(slog.NewTextHandler(log, nil))
	alone := survivor.Restart(t)
	if alone.ID() != done.Member || alone.ClusterID() != done.Cluster || len(alone.Members().Members) != 1 {
		t.Errorf("started as %x of %x with %v, want %+v", alone.ID(), alone.ClusterID(), alone.Members(), done)
	}
	for i := range 50 {
		if got := get(t, alone, fmt.Sprint("key", i)); got != fmt.Sprint(i) {
			t.Errorf("key%d = %q", i, got)
		}
	}
	if l, err := alone.Lease(within(t), 7, true); err != nil || len(l.Keys) != 1 {
		t.Errorf("lease %+v, %v", l, err)
	}
	if state, err := alone.Auth(within(t), &auth.Operation{Call: auth.Administer}); err != nil || state.User("somebody") == nil {
		t.Errorf("the user is gone: %v", err)
	}
	put(t, alone, "new", "1", 0)
	// A watcher of the old cluster may have seen revisions that the new one never had.
	w, err := alone.Watch(t.Context(), kv.WatchRequest{Span: kv.Span{Key: []byte("new")}, Start: revision + 1})
	if err == nil {
		_, err = w.Next(within(t))
		w.Close()
	}
	if !errors.Is(err, kv.ErrCompacted) {
		t.Errorf("an old watcher goes on: %v", err)
	}

	// An old member restarts.
	for _, m := range members {
		if m != survivor {
			m.Restart(t)
			break
		}
	}
	waittest.UntilTrue(t, "the old member was refused", func() bool {
		return strings.Contains(log.String(), "refused a member") && strings.Contains(log.String(), "let it rejoin")
	})
	if got := get(t, alone, "new"); got != "1" {
		t.Errorf("new = %q", got)
	}
}

// A crash in the middle of a recovery leaves the old member or the new one.
func TestRecoverCrash(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	put(t, m, "a", "1", 0)
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	fs := m.Config.FS
	// This is the state after the second-to-last step.
	r, err := etcd.OpenRecovery(etcd.RecoveryConfig{FS: fs, DataDir: "data"})
	if err != nil {
		t.Fatal(err)
	}
	done, err := r.Run()
	if err != nil {
		t.Fatal(err)
	}
	if err := fs.Rename("data/member", "data/member.recovered"); err != nil {
		t.Fatal(err)
	}
	m = m.Restart(t)
	if m.ClusterID() != done.Cluster || get(t, m, "a") != "1" {
		t.Errorf("started cluster %x with a = %q, want %x", m.ClusterID(), get(t, m, "a"), done.Cluster)
	}
}

// safeBuffer is a log that several goroutines write and read.
type safeBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *safeBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *safeBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.String()
}
