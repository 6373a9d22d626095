package rpc_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/wait"
)

// A client that is configured with one member discovers the others from it. When that member stops,
// its watch and its lease continue on another.
func TestClientFailsOver(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	c, ctx := members[0].Client(t), within(t)
	persist := func(what string, try func() bool) {
		t.Helper()
		for !try() {
			if !wait.For(ctx, 10*time.Millisecond) {
				t.Fatalf("the client does not %s", what)
			}
		}
	}
	persist("learn of all members", func() bool {
		list, err := c.MemberList(ctx)
		if err != nil {
			return false
		}
		for _, m := range list.Members {
			if len(m.ClientURLs) == 0 {
				return false // it has not told them yet
			}
		}
		return true
	})
	var lease *clientv3.LeaseGrantResponse
	persist("get a lease", func() bool {
		var err error
		lease, err = c.Grant(ctx, 600)
		return err == nil
	})
	events := c.Watch(ctx, "key", clientv3.WithCreatedNotify())
	<-events
	persist("take them as its endpoints", func() bool { return c.Sync(ctx) == nil && len(c.Endpoints()) == len(members) })

	if err := members[0].Stop(); err != nil {
		t.Fatal(err)
	}
	persist("renew its lease", func() bool { _, err := c.KeepAliveOnce(ctx, lease.ID); return err == nil })
	persist("write", func() bool { _, err := c.Put(ctx, "key", "ahoy", clientv3.WithLease(lease.ID)); return err == nil })
	if got := <-events; len(got.Events) == 0 || !got.Events[0].IsCreate() {
		t.Errorf("the watch saw %v: %v", got.Events, got.Err())
	}
}

// A response that is sent in many chunks arrives as one message.
func TestLargeRange(t *testing.T) {
	const keys, limit = 60, 50
	c := etcdtest.Start(t, 1, nil)[0].Client(t)
	name := func(i int) string { return fmt.Sprintf("k%02d", i) }
	value := func(i int) string { return strings.Repeat(name(i), i*1500) }
	for i := range keys {
		if _, err := c.Put(within(t), name(i), value(i)); err != nil {
			t.Fatal(err)
		}
	}
	got, err := c.Get(within(t), "k", clientv3.WithPrefix(), clientv3.WithLimit(limit), clientv3.WithMinModRev(1))
	if err != nil {
		t.Fatal(err)
	}
	if len(got.Kvs) != limit || !got.More || got.Count != keys || got.Header.Revision != keys+1 {
		t.Errorf("%d keys of %d, more: %v, at revision %d", len(got.Kvs), got.Count, got.More, got.Header.Revision)
	}
	for i, found := range got.Kvs {
		if string(found.Key) != name(i) || string(found.Value) != value(i) {
			t.Errorf("key %d is %s with %d bytes", i, found.Key, len(found.Value))
		}
	}
}
