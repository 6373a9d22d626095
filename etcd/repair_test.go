package etcd_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/raftnode"
	"github.com/xebec-io/xebec/wal"
)

// follower returns the index of a member that is not the leader.
func follower(t *testing.T, members []*etcdtest.Member) int {
	t.Helper()
	return (leader(t, members) + 1) % len(members)
}

// flip changes a bit in the middle of each file below the member's directory whose name has the
// given suffix.
func flip(t *testing.T, m *etcdtest.Member, dir, suffix string) {
	t.Helper()
	fs := m.Config.FS
	dir = path.Join(m.Config.DataDir, "member", dir)
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for _, name := range names {
		if !strings.HasSuffix(name, suffix) {
			continue
		}
		file, err := fs.OpenReadWrite(path.Join(dir, name), vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(io.NewSectionReader(file, 0, 1<<30))
		if err != nil || len(b) == 0 {
			t.Fatalf("%s: %d bytes, %v", name, len(b), err)
		}
		at := int64(len(strings.TrimRight(string(b), "\x00")) / 2)
		if _, err := file.WriteAt([]byte{b[at] ^ 1}, at); err != nil {
			t.Fatal(err)
		}
		if err := file.Close(); err != nil {
			t.Fatal(err)
		}
		found++
	}
	if found == 0 {
		t.Fatalf("no %s in %s: %q", suffix, dir, names)
	}
}

// voteAgain waits until every member votes and has the value.
func voteAgain(t *testing.T, members []*etcdtest.Member, key, value string) {
	t.Helper()
	for i, m := range members {
		waittest.UntilTrue(t, fmt.Sprintf("member %d votes", i), func() bool { return len(m.Status().Voters) == len(members) && !m.Learner() })
		if got := get(t, m, key); got != value {
			t.Errorf("member %d has %s = %q, want %q", i, key, got, value)
		}
	}
}

// Sstables can be rebuilt from the snapshot and the log, even without other members.
func TestDamagedStore(t *testing.T) {
	m := etcdtest.Start(t, 1, func(c *etcd.Config) { c.SnapshotEntries = 5 })[0]
	for i := range 12 {
		put(t, m, "a", fmt.Sprint(i), 0)
	}
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	flip(t, m, "store/db-000001", ".sst")
	id := m.ID()
	m = m.Restart(t)
	if got := get(t, m, "a"); got != "11" || m.ID() != id {
		t.Errorf("member %x has a = %q, want 11 on %x", m.ID(), got, id)
	}
}

// A damaged log may lack votes and acknowledged entries, so the member rejoins under a new ID and
// gets all data from the others.
func TestDamagedLog(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	for i := range 5 {
		put(t, members[0], "a", fmt.Sprint(i), 0)
	}
	i := follower(t, members)
	old := members[i].ID()
	if err := members[i].Stop(); err != nil {
		t.Fatal(err)
	}
	flip(t, members[i], "wal", ".wal")
	members[i] = members[i].Restart(t)
	if members[i].ID() == old {
		t.Error("the member goes on with its damaged log")
	}
	voteAgain(t, members, "a", "4")
}

// Without a log and a store, a member no longer knows its votes, although it still knows its ID.
func TestIdentityAlone(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	put(t, members[0], "a", "1", 0)
	i := follower(t, members)
	old := members[i]
	if err := old.Stop(); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"wal", "store"} {
		if err := old.Config.FS.RemoveAll(path.Join("data/member", dir)); err != nil {
			t.Fatal(err)
		}
	}
	members[i] = old.Restart(t)
	if members[i].ID() == old.ID() {
		t.Error("the member goes on without its votes")
	}
	voteAgain(t, members, "a", "1")
}

// A member that started as a single-member cluster knows the others only from its store. If its
// data is unusable, it restarts with theirs.
func TestFounderBeginsAnew(t *testing.T) {
	first := etcdtest.Start(t, 1, func(c *etcd.Config) { c.Autopilot = true })[0]
	put(t, first, "a", "1", 0)
	members := []*etcdtest.Member{first, join(t, "m1", first, nil), join(t, "m2", first, nil)}
	awaitRoles(t, first, "[m0 m1 m2] []")
	for _, harm := range []struct {
		what string
		do   func(vfs.FS) error
	}{
		{"its data turned out to be wrong", func(fs vfs.FS) error {
			file, err := fs.Create("data/member/distrusted", vfs.WriteCategoryUnspecified)
			return errors.Join(err, file.Close())
		}},
		{"its identity is gone", func(fs vfs.FS) error { return fs.Remove("data/member/identity") }},
	} {
		old := members[0]
		if err := old.Stop(); err != nil {
			t.Fatal(err)
		}
		if err := harm.do(old.Config.FS); err != nil {
			t.Fatal(err)
		}
		old.Config.Registerer = prometheus.NewPedanticRegistry() // the parts are opened twice
		members[0] = old.Restart(t)
		if members[0].ID() == old.ID() {
			t.Errorf("%s, but the member goes on", harm.what)
		}
		voteAgain(t, members, "a", "1")
	}
}

// A member that bootstrapped alone and lost its disk bootstraps alone again, until one of the
// others contacts it. It then stops, and joins them if it is given their address.
func TestSoleFounderWithEmptyDisk(t *testing.T) {
	first := etcdtest.Start(t, 1, func(c *etcd.Config) { c.Autopilot = true })[0]
	put(t, first, "a", "1", 0)
	members := []*etcdtest.Member{first, join(t, "m1", first, nil), join(t, "m2", first, nil)}
	awaitRoles(t, first, "[m0 m1 m2] []")
	if err := first.Stop(); err != nil {
		t.Fatal(err)
	}
	first.Config.FS = vfs.NewMem()
	again := first.Restart(t)
	if err := again.Wait(); !errors.Is(err, raftnode.ErrLost) {
		t.Fatalf("the member ended with %v", err)
	}
	again.Config.JoinURLs = members[1].Config.PeerURLs
	members[0] = again.Restart(t)
	voteAgain(t, members, "a", "1")
}

// An initial member that was removed does not rejoin automatically, whatever data it has lost.
func TestRemovedFounderWithEmptyDisk(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	put(t, members[0], "a", "1", 0)
	i := follower(t, members)
	waittest.UntilTrue(t, "the member is removed", func() bool {
		_, err := members[(i+1)%3].RemoveMember(within(t), members[i].ID())
		return err == nil // else the others are not all there yet
	})
	if err := members[i].Wait(); !errors.Is(err, raftnode.ErrRemoved) {
		t.Fatalf("the removed member ended with %v", err)
	}
	members[i].Config.FS = vfs.NewMem()
	err := members[i].Restart(t).Wait()
	if !errors.Is(err, raftnode.ErrRemoved) || !strings.Contains(err.Error(), "--join http://") {
		t.Errorf("the member ended with %v", err)
	}
}

// The only member of a cluster has no peer to get its log from, and its error explains what to do.
func TestDamagedLogOfTheOnlyMember(t *testing.T) {
	m := etcdtest.Start(t, 1, nil)[0]
	put(t, m, "a", "1", 0)
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	flip(t, m, "wal", ".wal")
	cfg := m.Config
	l := porttest.Listen(t)
	cfg.PeerListeners = []net.Listener{l}
	again, err := etcd.Open(within(t), cfg)
	if err == nil {
		again.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "xebec snapshot restore") || !strings.Contains(err.Error(), ".wal at offset") {
		t.Errorf("the damaged member starts with %v", err)
	}
}

// The others detect a member whose disk is empty. It stops before it can vote twice, and rejoins
// when it restarts.
func TestEmptyDisk(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	put(t, members[0], "a", "1", 0)
	for _, m := range members { // any of them may be the one that is asked
		waittest.UntilTrue(t, "all members have told their addresses", func() bool {
			return !slices.ContainsFunc(m.Members().Members, func(m membership.Member) bool { return len(m.ClientURLs) == 0 })
		})
	}
	i := follower(t, members)
	m := members[i]
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	m.Config.FS = vfs.NewMem()
	m = m.Restart(t)
	if err := m.Wait(); !errors.Is(err, raftnode.ErrLost) {
		t.Fatalf("the member ended with %v", err)
	}
	members[i] = m.Restart(t)
	if members[i].ID() == m.ID() {
		t.Error("it goes on as the same member")
	}
	voteAgain(t, members, "a", "1")
}

// The leader detects a member whose disk is an older copy, because it knows what that member
// acknowledged. Another leader does not. So if the leader changes first, the member catches up
// normally and the test starts over.
func TestOlderDisk(t *testing.T) {
	members := etcdtest.Start(t, 3, func(c *etcd.Config) { c.FS = vfs.NewCrashableMem() })
	for try := 1; ; try++ {
		i := follower(t, members)
		recognised := returnToOlderDisk(t, members, i, fmt.Sprint(try))
		if old := members[i]; recognised {
			members[i] = old.Restart(t)
			if members[i].ID() == old.ID() {
				t.Error("it goes on as the same member")
			}
			voteAgain(t, members, "a", fmt.Sprint(try))
			return
		}
		if try == 10 {
			t.Fatal("no leader lasted for long enough")
		}
	}
}

// returnToOlderDisk makes member i acknowledge a write, and then rolls its disk back to before that
// write. It reports whether the member stopped for that reason. Otherwise the leader has changed,
// and the member keeps running.
func returnToOlderDisk(t *testing.T, members []*etcdtest.Member, i int, value string) bool {
	t.Helper()
	m := members[i]
	disk := m.Config.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	has := lastEntry(t, disk)
	put(t, m, "a", value, 0)
	var knows raftnode.Status // the leader that knows more of the member than its disk does
	waittest.UntilTrue(t, "the leader knows what the member has", func() bool {
		knows = members[leader(t, members)].Status().Status
		return knows.Leader == m.ID() || knows.Leader == knows.ID && min(knows.Peers[m.ID()].Match, knows.Commit) > has
	})
	if knows.Leader == m.ID() {
		return false
	}
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	m.Config.FS = disk
	m = m.Restart(t)
	members[i] = m
	ended := make(chan error, 1)
	go func() { ended <- m.Wait() }()
	var reason error
	recognised := false
	waittest.UntilTrue(t, "the member ends, or there is another leader", func() bool {
		select {
		case reason = <-ended:
			recognised = true
			return true
		default:
			return members[(i+1)%3].Status().Term > knows.Term
		}
	})
	if !recognised { // unless it happens just now
		reason = errors.Join(m.Stop(), <-ended)
		recognised = reason != nil
	}
	if !recognised {
		members[i] = m.Restart(t)
		return false
	}
	if !errors.Is(reason, raftnode.ErrLost) {
		t.Fatalf("the member ended with %v", reason)
	}
	return true
}

// lastEntry returns the index of the last entry in a disk's log.
func lastEntry(t *testing.T, disk *vfs.MemFS) uint64 {
	t.Helper()
	log, found, err := wal.Open(wal.Config{FS: disk.CrashClone(vfs.CrashCloneCfg{}), Dir: "data/member/wal"}) // opening it changes it
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	return found.Start + uint64(len(found.Entries))
}
