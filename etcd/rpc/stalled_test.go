package rpc_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/etcd/membership"
)

// A leader whose disk hangs steps aside, says why, and sends its clients to the other members.
func TestStalledLeader(t *testing.T) {
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	ok(err)
	defer log.Close()
	var disks []*sync.RWMutex
	members := etcdtest.Start(t, 3, func(cfg *etcd.Config) {
		disk := new(sync.RWMutex)
		disks = append(disks, disk)
		cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
		cfg.FS = errorfs.Wrap(cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				disk.RLock()
				defer disk.RUnlock()
			}
			return nil
		}))
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	i := max(0, slices.IndexFunc(members, func(m *etcdtest.Member) bool { return m.Leadership().Leader == m.ID() }))
	stalled, healthy := members[i].Client(t), members[(i+1)%3].Client(t)
	lease, err := stalled.Grant(ctx, 60)
	ok(err)
	watch, err := pb.NewWatchClient(stalled.ActiveConnection()).Watch(ctx)
	ok(err)
	_, err = healthy.Put(ctx, "lock/holder", "")
	ok(err)
	queue := healthy.Watch(ctx, "lock/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-queue
	lock, err := http.NewRequestWithContext(ctx, "POST", "http://"+members[i].Address+"/v3/lock/lock", strings.NewReader(`{"name": "bG9jaw=="}`))
	ok(err)
	go http.DefaultClient.Do(lock)
	<-queue
	ok(members[i].Sync(ctx))

	disks[i].Lock()
	defer disks[i].Unlock()
	_, err = healthy.Put(ctx, "key", "value")
	ok(err)
	for _, m := range members {
		_, err = m.RenewLease(ctx, kv.LeaseID(lease.ID))
		ok(err)
	}

	_, watchErr := watch.Recv()
	_, putErr := stalled.Put(ctx, "key", "refused")
	for _, err := range []error{watchErr, putErr} {
		if status.Code(err) != codes.Unavailable || !strings.Contains(err.Error(), "disk of this member is stalled") {
			t.Fatalf("got %v, want a refusal", err)
		}
	}
	if left := <-queue; len(left.Events) != 1 || left.Events[0].Type != clientv3.EventTypeDelete {
		t.Fatalf("the waiter did not leave the lock's queue: %+v", left)
	}
	_, err = stalled.KeepAliveOnce(ctx, lease.ID)
	ok(err)
	_, err = stalled.Get(ctx, "key", clientv3.WithSerializable())
	ok(err)
	if _, err := members[(i+1)%3].RemoveMember(ctx, members[(i+2)%3].ID()); !errors.Is(err, membership.ErrUnhealthy) {
		t.Errorf("removal of a member that the quorum needs: %v", err)
	}

	s, err := stalled.Status(ctx, members[i].Address)
	ok(err)
	response, err := http.Get("http://" + members[i].Address + "/readyz")
	ok(err)
	defer response.Body.Close()
	readyz, err := io.ReadAll(response.Body)
	ok(err)
	logged, err := os.ReadFile(log.Name())
	ok(err)
	for _, text := range []string{strings.Join(s.Errors, " "), string(readyz), string(logged)} {
		if !strings.Contains(text, "the disk is stalled: a sync of the log has been pending") {
			t.Errorf("the fault is not named in %q", text)
		}
	}
}
