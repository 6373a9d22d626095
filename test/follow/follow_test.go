package follow

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/test/program"
)

func errorOf[T any](_ T, err error) error { return err }

func TestMove(t *testing.T) {
	t.Parallel()
	ctx, source := t.Context(), startSource(t, 1)
	must(source.UserAdd(ctx, "root", "secret"))
	must(source.UserGrantRole(ctx, "root", "root"))
	must(source.UserAdd(ctx, "app", "old"))
	must(source.UserAdd(ctx, "former", "old"))
	must(source.AuthEnable(ctx))
	source.Client, source.password = source.client("root", "secret"), "secret"
	lease := must(source.Grant(ctx, 3600)).ID
	source.put("lock", "a", clientv3.WithLease(lease))
	must(source.Compact(ctx, source.put("first", "again")))
	watched := source.put("a", "1")

	empty := source.startFollower(1)
	empty.fails("--source-user", "lag")
	stream := must(pb.NewWatchClient(empty.ActiveConnection()).Watch(ctx, grpc.WaitForReady(true)))
	must(0, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 99}}}))
	if r, err := stream.Recv(); err == nil {
		t.Errorf("a watch began before the permissions had arrived: %v", r)
	}
	follower := source.startFollower(3, "--source-user", "root:secret")
	follower.awaitRevision(watched)
	anonymous := *follower
	anonymous.password = ""
	anonymous.fails("--user", "promote")
	source.fails("follows none", "promote")
	follower.Client = follower.client("root", "secret")
	for call, err := range map[string]error{
		"put": errorOf(follower.Put(ctx, "a", "")), "delete": errorOf(follower.Delete(ctx, "a")), "compact": errorOf(follower.Compact(ctx, watched)),
		"grant": errorOf(follower.Grant(ctx, 9)), "revoke": errorOf(follower.Revoke(ctx, lease)), "renew": errorOf(follower.KeepAliveOnce(ctx, lease)),
		"add a role": errorOf(follower.RoleAdd(ctx, "r")),
	} {
		if !strings.Contains(fmt.Sprint(err), "read-only") {
			t.Errorf("%s: %v", call, err)
		}
	}

	must(source.UserChangePassword(ctx, "app", "new"))
	must(source.UserDelete(ctx, "former"))
	must(source.RoleAdd(ctx, "reader"))
	must(source.RoleGrantPermission(ctx, "reader", "a", "", clientv3.PermissionType(clientv3.PermRead)))
	must(source.UserGrantRole(ctx, "app", "reader"))
	must(source.Grant(ctx, 7200))
	source.put("a", "2")
	follower.fails("--max-pause", "promote", "--max-pause=1us")
	source.put("b", "after a failed promotion")
	follower.promote()

	follower.equals(source.dump())
	if _, err := source.Put(ctx, "a", "lost"); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("a write to the source: %v", err)
	}
	if users := must(follower.UserList(ctx)).Users; !slices.Equal(users, []string{"app", "root"}) {
		t.Errorf("users: %v", users)
	}
	must(follower.KeepAliveOnce(ctx, lease))
	follower.kill()
	follower.start()
	follower.put("a", "3")
	values := ""
	for r := range follower.client("app", "new").Watch(ctx, "a", clientv3.WithRev(watched)) {
		for _, e := range r.Events {
			values += string(e.Kv.Value)
		}
		if len(values) >= 3 {
			break
		}
	}
	if !strings.HasPrefix(values, "123") { // put may have been repeated
		t.Errorf("a watch across the move saw %q", values)
	}
}

func TestCompactionAndLargeRevisions(t *testing.T) {
	t.Parallel()
	ctx, source := t.Context(), startSource(t, 1)
	fill := func(prefix string) (last int64) { // The keys alone exceed what one command can hold.
		for i := range 20 {
			last = source.put(fmt.Sprint(prefix, i, strings.Repeat("k", 500_000)), "")
		}
		return last
	}
	follower := source.startFollower(1)
	fill("a")
	follower.awaitRevision(fill("b"))
	seen := must(source.Delete(ctx, "a", clientv3.WithPrefix())).Header.Revision
	follower.awaitRevision(seen)

	follower.kill()
	source.put("first", "changed")
	must(source.Delete(ctx, "b", clientv3.WithPrefix()))
	source.put("c", "")
	must(source.Compact(ctx, must(source.Delete(ctx, "c")).Header.Revision, clientv3.WithCompactPhysical()))
	follower.start()
	last := source.put("d", "")
	follower.awaitRevision(last)
	if r := <-follower.Watch(ctx, "b", clientv3.WithPrefix(), clientv3.WithRev(seen+1)); r.CompactRevision != last-1 {
		t.Errorf("a watch into the gap: %d events, compacted at %d", len(r.Events), r.CompactRevision)
	}
	must(source.Compact(ctx, last))
	waittest.UntilTrue(t, "the follower compacts too", func() bool {
		return errors.Is(errorOf(follower.Get(ctx, "d", clientv3.WithRev(last-1))), rpctypes.ErrCompacted)
	})
	follower.promote()
	follower.equals(source.dump())
}

func TestTwoFollowersAndTheWayBack(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1)
	first, second := source.startFollower(1), source.startFollower(1)
	first.awaitRevision(2)
	second.awaitRevision(2)
	first.promote("--source-is-lost") // It is not, so it gets its fence.
	second.fails("another store has taken over", "lag")
	second.fails("another store has taken over", "promote")
	source.kill()
	source.start()
	waittest.Retry(t, func(ctx context.Context) error {
		_, err := source.Put(ctx, "a", "")
		if errors.Is(err, rpctypes.ErrCorrupt) {
			return nil
		}
		return fmt.Errorf("a write after a restart: %w", err)
	})
	must(source.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}))
	second.awaitRevision(source.put("a", ""))

	third := first.startFollower(1)
	third.awaitRevision(first.put("b", ""))
	third.promote()
	first.fails("CORRUPT", "promote")
}

// A standby keeps its data whatever appears at the source's address.
func TestLostSource(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		problem, token string
		writes         int
	}{{"has gone back", "etcd-cluster", 0}, {"differs at revision", "etcd-cluster", 2}, {"does not continue", "etcd-cluster", 9}, {"is a copy of", "other", 9}} {
		t.Run(c.problem, func(t *testing.T) {
			t.Parallel()
			source := startSource(t, 1)
			follower := source.startFollower(1)
			last := source.put("a", "kept")
			follower.awaitRevision(last)
			want := source.dump()

			follower.kill()
			source.kill()
			p := source.members[0]
			must(0, os.RemoveAll(p.dir+"/data"))
			p.args = append(p.args, "--initial-cluster-token", c.token)
			source.start()
			for i := range c.writes {
				must(source.Compact(t.Context(), source.put(fmt.Sprint(i), "")))
			}
			follower.start()
			follower.fails(c.problem, "lag")
			follower.fails(c.problem, "promote")
			follower.fails("not promoted", "promote", "--source-is-lost")
			follower.equals(want)

			source.kill()
			follower.promote("--source-is-lost")
			if revision := follower.put("b", ""); revision < last+1e9 || !slices.Contains(follower.dump(), want[0]) {
				t.Errorf("at revision %d: %q", revision, follower.dump())
			}
		})
	}
}

func TestFullStoreIsNotPromoted(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1)
	follower := source.startFollower(1)
	for _, c := range []*cluster{source, follower} {
		follower.awaitRevision(source.put("a", ""))
		must(pb.NewMaintenanceClient(c.ActiveConnection()).Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 1}, grpc.WaitForReady(true)))
		follower.fails("NOSPACE", "promote")
		must(c.AlarmDisarm(t.Context(), &clientv3.AlarmMember{MemberID: 1, Alarm: pb.AlarmType_NOSPACE}))
	}
	follower.awaitRevision(source.put("a", ""))
}

func TestKeysArriveWhileUsersCannot(t *testing.T) {
	t.Parallel()
	source := startSource(t, 1)
	follower := source.startFollower(1)
	follower.awaitRevision(2)
	must(0, os.MkdirAll(follower.members[0].dir+"/data/member/source.db/obstacle", 0o700))
	must(source.RoleAdd(t.Context(), "r"))
	follower.fails("source.db", "lag")
	follower.fails(fmt.Sprint("revision  ", source.put("a", "")), "lag")
	follower.fails("source.db", "promote")
}

func TestOwnDataIsNotReplaced(t *testing.T) {
	t.Parallel()
	store := startCluster(t, 1, program.Xebec(t), "store")
	store.put("a", "")
	store.kill()
	p := store.members[0]
	p.args = slices.Insert(p.args, 2, "follow", store.urls[0])
	p.start()
	waittest.UntilTrue(t, "the member refuses", func() bool { return strings.Contains(p.log(), "data of its own") })
}
