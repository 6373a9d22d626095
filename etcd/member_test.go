package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/raftnode"
)

// patience is the timeout for events that must happen. On a busy machine they take far longer than
// usual.
const patience = 2 * time.Minute

func within(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// transient reports whether a request may succeed on retry, as after an election or on a very slow
// machine.
func transient(err error) bool {
	return errors.Is(err, kv.ErrTimeout) || errors.Is(err, kv.ErrNoLeader)
}

func put(t *testing.T, m *etcdtest.Member, key, value string, lease kv.LeaseID) {
	t.Helper()
	op := kv.Op{Put: &kv.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease}}
	waittest.UntilTrue(t, "put "+key, func() bool {
		_, err := m.Txn(within(t), &kv.TxnRequest{Then: []kv.Op{op}})
		if err != nil && !transient(err) {
			t.Fatalf("put %s: %v", key, err)
		}
		return err == nil
	})
}

func get(t *testing.T, m *etcdtest.Member, key string) string {
	t.Helper()
	value := ""
	waittest.UntilTrue(t, "get "+key, func() bool {
		r, err := m.Range(within(t), &kv.RangeRequest{Span: kv.Span{Key: []byte(key)}})
		if err != nil && !transient(err) {
			t.Fatalf("get %s: %v", key, err)
		}
		if err == nil && len(r.KVs) > 0 {
			value = string(r.KVs[0].Value)
		}
		return err == nil
	})
	return value
}

func leader(t *testing.T, members []*etcdtest.Member) int {
	t.Helper()
	i := -1
	waittest.UntilTrue(t, "there is a leader", func() bool {
		i = slices.IndexFunc(members, func(m *etcdtest.Member) bool { return m.Status().Leader == m.ID() })
		return i >= 0
	})
	return i
}

// Written data is present on every member, also after all of them have restarted.
func TestRestart(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	put(t, members[0], "a", "1", 0)
	for i, m := range members {
		if got := get(t, m, "a"); got != "1" {
			t.Errorf("member %d has %q", i, got)
		}
	}
	for _, m := range members {
		if err := m.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	for i, m := range members {
		members[i] = m.Restart(t)
	}
	for i, m := range members {
		if got := get(t, m, "a"); got != "1" {
			t.Errorf("after the restart member %d has %q", i, got)
		}
	}
}

// A member whose store is gone rebuilds it from its snapshot and its log.
func TestStoreIsRebuilt(t *testing.T) {
	m := etcdtest.Start(t, 1, func(c *etcd.Config) { c.SnapshotEntries = 5 })[0]
	for i := range 23 {
		put(t, m, "a", fmt.Sprint(i), 0)
	}
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	fs := m.Config.FS
	if err := fs.RemoveAll(fs.PathJoin(m.Config.DataDir, "member", "store")); err != nil {
		t.Fatal(err)
	}
	m = m.Restart(t)
	if got := get(t, m, "a"); got != "22" {
		t.Errorf("a = %q after the store was lost, want 22", got)
	}
}

// Two processes cannot use one data directory.
func TestDataDirIsLocked(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	l := porttest.Listen(t)
	cfg := m.Config
	cfg.PeerListeners = []net.Listener{l}
	second, err := etcd.Open(within(t), cfg)
	if err == nil {
		second.Close()
		t.Fatal("a second member opened the directory")
	}
}

// A member joins as a learner, is promoted, and another one leaves.
func TestMembershipChanges(t *testing.T) {
	members := etcdtest.Start(t, 1, nil)
	first := members[0]
	put(t, first, "a", "1", 0)
	l := porttest.Listen(t)
	url := "http://" + l.Addr().String()
	added, all, err := first.AddMember(within(t), []string{url}, true)
	if err != nil || len(all) != 2 {
		t.Fatalf("add a learner: %v, %v", all, err)
	}
	if _, _, err := first.AddMember(within(t), []string{url, "http://also:1"}, true); !errors.Is(err, membership.ErrPeerURLExists) {
		t.Errorf("the same URL again: %v", err)
	}
	second := etcdtest.Run(t, etcd.Config{
		Name: "second", DataDir: "data", FS: vfs.NewMem(), Join: true,
		InitialCluster: first.Config.InitialCluster + ",second=" + url, PeerURLs: []string{url},
	}, l)
	if second.ID() != added.ID || second.ClusterID() != first.ClusterID() {
		t.Errorf("joined as %x of %x, want %x of %x", second.ID(), second.ClusterID(), added.ID, first.ClusterID())
	}
	waittest.UntilTrue(t, "the learner can be promoted", func() bool {
		_, err := first.PromoteMember(within(t), added.ID)
		if err != nil && !errors.Is(err, membership.ErrLearnerBehind) && !errors.Is(err, membership.ErrUnhealthy) && !transient(err) {
			t.Fatalf("promote: %v", err)
		}
		return err == nil
	})
	if got := get(t, second, "a"); got != "1" {
		t.Errorf("the new member has a = %q", got)
	}
	waittest.UntilTrue(t, "both members have told their names", func() bool {
		list := second.Members()
		return !slices.ContainsFunc(list.Members, func(m membership.Member) bool { return len(m.ClientURLs) == 0 })
	})

	// The second member asks the first, which is the leader, to remove itself.
	if _, err := second.RemoveMember(within(t), first.ID()); err != nil {
		t.Fatalf("remove the first member: %v", err)
	}
	if err := first.Wait(); !errors.Is(err, raftnode.ErrRemoved) {
		t.Errorf("the removed member ended with %v", err)
	}
	put(t, second, "b", "2", 0)
}

// A change that was validated in an earlier term is dropped, because another leader may have changed
// the members since.
func TestChangeFromAnEarlierTerm(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	var old, next *etcdtest.Member
	var propose func(context.Context) error
	waittest.UntilTrue(t, "the leader has validated a removal", func() bool {
		i := leader(t, members)
		old, next = members[i], members[(i+1)%3]
		var err error
		propose, err = old.ValidateRemoval(members[(i+2)%3].ID())
		return err == nil
	})
	waittest.UntilTrue(t, "another member leads", func() bool {
		_ = old.MoveLeader(within(t), next.ID()) // the condition decides
		now := old.Status().Leader
		return now != 0 && now != old.ID()
	})
	if err := propose(within(t)); err == nil {
		t.Errorf("the removal took effect: %v", old.Members().Members)
	}
}

// A lease that is not renewed expires with its keys, and its remaining TTL carries over to a new
// leader.
func TestLeases(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	ctx := within(t)
	short, ttl, err := members[0].GrantLease(ctx, 0, 1)
	if err != nil || ttl < 1 {
		t.Fatalf("grant: TTL %d, %v", ttl, err)
	}
	long, _, err := members[1].GrantLease(ctx, 77, 1000)
	if err != nil || long != 77 {
		t.Fatalf("grant 77: %d, %v", long, err)
	}
	if _, _, err := members[2].GrantLease(ctx, 77, 10); !errors.Is(err, kv.ErrLeaseExists) {
		t.Errorf("grant 77 again: %v", err)
	}
	_, err = members[0].Txn(ctx, &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte("short"), Value: []byte("1"), Lease: short}}}})
	if err != nil && !errors.Is(err, kv.ErrLeaseNotFound) { // on a slow machine it has ended already
		t.Fatal(err)
	}
	put(t, members[0], "long", "1", long)

	old := leader(t, members)
	if err := members[old].MoveLeader(ctx, members[(old+1)%3].ID()); err != nil {
		t.Fatalf("move the leader: %v", err)
	}
	for i, m := range members {
		l, err := m.Lease(ctx, long, true)
		if err != nil || l.TTL != 1000 || l.Remaining < 500 || len(l.Keys) != 1 || string(l.Keys[0]) != "long" {
			t.Errorf("member %d describes %+v, %v", i, l, err)
		}
		if ttl, err := m.RenewLease(ctx, long); ttl != 1000 || err != nil {
			t.Errorf("member %d renews to %d, %v", i, ttl, err)
		}
	}
	waittest.UntilTrue(t, "the short lease has ended", func() bool { return get(t, members[0], "short") == "" })
	if _, err := members[1].RenewLease(ctx, short); !errors.Is(err, kv.ErrLeaseNotFound) {
		t.Errorf("renew the ended lease: %v", err)
	}
	if ids, err := members[2].Leases(ctx); err != nil || !slices.Equal(ids, []kv.LeaseID{long}) {
		t.Errorf("leases %v, %v", ids, err)
	}
	if err := members[0].RevokeLease(ctx, long); err != nil {
		t.Fatal(err)
	}
	if got := get(t, members[1], "long"); got != "" {
		t.Errorf("the key outlived its lease: %q", got)
	}
}

func TestLimits(t *testing.T) {
	members := etcdtest.Start(t, 1, func(c *etcd.Config) { c.MaxRequestBytes = 1000 })
	m := members[leader(t, members)]
	_, err := m.Txn(within(t), &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: []byte("a"), Value: make([]byte, 1000)}}}})
	if !errors.Is(err, etcd.ErrRequestTooLarge) {
		t.Errorf("a large request: %v", err)
	}
	if _, _, err := m.GrantLease(within(t), 1, 1<<60); !errors.Is(err, etcd.ErrLeaseTTLTooLarge) {
		t.Errorf("a long lease: %v", err)
	}
	if err := m.MoveLeader(within(t), 12345); !errors.Is(err, etcd.ErrBadTransferee) {
		t.Errorf("a stranger as leader: %v", err)
	}
}
