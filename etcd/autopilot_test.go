package etcd_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

// join starts a member that joins through another one. If l is nil, it listens on a new address.
func join(t *testing.T, name string, other *etcdtest.Member, l net.Listener) *etcdtest.Member {
	t.Helper()
	if l == nil {
		l = porttest.Listen(t)
	}
	return etcdtest.Run(t, etcd.Config{
		Name: name, DataDir: "data", FS: vfs.NewMem(), PeerURLs: []string{"http://" + l.Addr().String()},
		JoinURLs: other.Config.PeerURLs, Autopilot: true, ReplaceAfter: other.Config.ReplaceAfter,
	}, l)
}

// roles describes a membership as "voters of m0 m1, learners m2", by name.
func roles(list membership.List) string {
	var voters, learners []string
	for _, m := range list.Members {
		if m.Learner {
			learners = append(learners, m.Name)
		} else {
			voters = append(voters, m.Name)
		}
	}
	slices.Sort(voters)
	slices.Sort(learners)
	return fmt.Sprint(voters, learners)
}

func awaitRoles(t *testing.T, m *etcdtest.Member, want string) {
	t.Helper()
	got := ""
	defer func() {
		if got != want {
			t.Errorf("the members are %s", got)
		}
	}()
	waittest.UntilTrue(t, "the members are "+want, func() bool { got = roles(m.Members()); return got == want })
}

// One member grows to three as others join. The next one remains a standby until a voter is lost
// permanently, and a member that lost its disk rejoins at its old address.
func TestAutopilot(t *testing.T) {
	first := etcdtest.Start(t, 1, func(c *etcd.Config) { c.Autopilot, c.ReplaceAfter = true, 5*time.Second })[0]
	put(t, first, "a", "1", 0)
	m1 := join(t, "m1", first, nil)
	awaitRoles(t, first, "[m0] [m1]") // two voters would bear no more than one
	m2 := join(t, "m2", m1, nil)      // which is a learner itself and passes the question on
	awaitRoles(t, first, "[m0 m1 m2] []")
	join(t, "m3", m2, nil)
	awaitRoles(t, first, "[m0 m1 m2] [m3]")

	if err := m2.Stop(); err != nil {
		t.Fatal(err)
	}
	awaitRoles(t, first, "[m0 m1 m3] []")
	if got := get(t, m1, "a"); got != "1" {
		t.Errorf("a = %q", got)
	}

	// m1 loses its disk, and restarts immediately with the same command.
	if err := m1.Stop(); err != nil {
		t.Fatal(err)
	}
	again := join(t, "m1", first, porttest.ListenAt(t, m1.Config.PeerURLs[0][len("http://"):]))
	awaitRoles(t, first, "[m0 m1 m3] []")
	if again.ID() == m1.ID() {
		t.Error("a member that lost its log came back under the same ID")
	}
	put(t, again, "b", "1", 0)
}

// A repeated join request changes nothing, whether the member has joined or was removed long ago.
func TestJoinTwice(t *testing.T) {
	first := etcdtest.Start(t, 1, nil)[0]
	put(t, first, "a", "1", 0)
	m1 := join(t, "m1", first, nil)
	awaitRoles(t, first, "[m0] [m1]")
	if err := m1.Stop(); err != nil { // so that another one could take its place
		t.Fatal(err)
	}
	if all, err := first.AdmitMember(within(t), m1.ID(), m1.Config.PeerURLs); err != nil || len(all) != 2 {
		t.Errorf("asked again: %v, %v", all, err)
	}
	if members := first.Members(); members.Find(m1.ID()) == nil {
		t.Errorf("the newcomer was removed: %v", members)
	}
	if _, err := first.RemoveMember(within(t), m1.ID()); err != nil {
		t.Fatal(err)
	}
	if _, err := first.AdmitMember(within(t), m1.ID(), m1.Config.PeerURLs); !errors.Is(err, membership.ErrNotFound) {
		t.Errorf("asked again after it was removed: %v", err)
	}
}

// The autopilot never promotes a learner that an operator added through etcd's API.
func TestAutopilotLeavesLearnersAlone(t *testing.T) {
	first := etcdtest.Start(t, 1, func(c *etcd.Config) { c.Autopilot = true })[0]
	put(t, first, "a", "1", 0)
	l := porttest.Listen(t)
	url := "http://" + l.Addr().String()
	added, _, err := first.AddMember(within(t), []string{url}, true)
	if err != nil {
		t.Fatal(err)
	}
	etcdtest.Run(t, etcd.Config{
		Name: "m1", DataDir: "data", FS: vfs.NewMem(), Join: true,
		InitialCluster: first.Config.InitialCluster + ",m1=" + url, PeerURLs: []string{url},
	}, l)
	join(t, "m2", first, nil)
	join(t, "m3", first, nil)
	awaitRoles(t, first, "[m0 m2 m3] [m1]")
	if m := first.Members(); !m.Find(added.ID).Learner {
		t.Errorf("the learner was promoted: %+v", m)
	}
}

// A voter that recovers between the autopilot's decision and the change is not removed.
func TestVoterThatIsBackStays(t *testing.T) {
	members := etcdtest.Start(t, 3, nil)
	waittest.UntilTrue(t, "the leader refuses", func() bool {
		i := leader(t, members)
		err := members[i].RemoveAsGone(within(t), members[(i+1)%len(members)].ID())
		if err == nil {
			t.Fatal("a voter that answers was removed")
		}
		return errors.Is(err, etcd.ErrBack)
	})
}
