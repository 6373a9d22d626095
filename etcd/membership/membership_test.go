package membership

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// The flags and IDs of etcd's guide to a local cluster (its Procfile).
func TestIDsAreThoseOfEtcd(t *testing.T) {
	members, err := ParseInitialCluster("infra1=http://127.0.0.1:12380,infra2=http://127.0.0.1:22380,infra3=http://127.0.0.1:32380", "etcd-cluster-1")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]uint64{"cluster": ClusterID(members)}
	for _, m := range members {
		got[m.Name] = m.ID
	}
	for name, want := range map[string]uint64{
		"infra1": 0x8211f1d0f64f3269, "infra2": 0x91bc3c398fb3c146, "infra3": 0xfd422379fda50e48, "cluster": 0xef37ad9dc622a7c4,
	} {
		if got[name] != want {
			t.Errorf("ID of %s = %x, want %x", name, got[name], want)
		}
	}
	if NewID(members[0].PeerURLs, "", time.Unix(1, 0)) == NewID(members[0].PeerURLs, "", time.Unix(2, 0)) {
		t.Error("a member that joins again at the same URL must get another ID")
	}
}

func TestParseInitialClusterRefuses(t *testing.T) {
	for text, want := range map[string]string{
		"":                          "no members",
		",":                         "no members",
		"a":                         `"a" does not have the form name=url`,
		"=http://x:1":               `"=http://x:1" does not have the form name=url`,
		"a=":                        "member a: URL scheme must be",
		"a=http://x:1,b=ftp://x:2":  "member b: URL scheme must be",
		"a=http://x":                `member a: URL address does not have the form "host:port"`,
		"a=http://x:1/path":         "member a: URL must not contain a path",
		"a=unix://":                 `member a: URL "unix:" names no socket`,
		"b=http://x:1,a=http://x:1": "members a and b have the same URL http://x:1",
	} {
		members, err := ParseInitialCluster(text, "")
		if members != nil || err == nil || !strings.HasPrefix(err.Error(), "initial cluster: "+want) {
			t.Errorf("%q: got %v, %v; want the error %q", text, members, err, want)
		}
	}
}

func TestParseClientURLs(t *testing.T) {
	got, err := ParseClientURLs([]string{"unix://b", "https://x:1", "unixs:///run/a", "http://a:1", "unix://b"})
	if want := []string{"http://a:1", "https://x:1", "unix://b", "unixs:///run/a"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
	for want, list := range map[string][]string{"no valid URLs": nil, "names no socket": {"unix://"}, "URL scheme must be": {"unix://a", "ftp://a:1"}} {
		if got, err := ParseClientURLs(list); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want the error %q", list, got, err, want)
		}
	}
}

func TestChecks(t *testing.T) {
	started := Attributes{Name: "x"}
	three := List{
		Members: []Member{
			{ID: 1, PeerURLs: []string{"http://a:1"}, Attributes: started},
			{ID: 2, PeerURLs: []string{"http://b:1"}, Attributes: started},
			{ID: 3, PeerURLs: []string{"http://c:1"}, Attributes: started},
		},
		Removed: map[uint64]bool{9: true},
	}
	withLearner := List{Members: append([]Member{{ID: 4, PeerURLs: []string{"http://d:1"}, Learner: true}}, three.Members...)}
	one := List{Members: three.Members[:1]}
	notStarted := List{Members: []Member{three.Members[0], {ID: 2, PeerURLs: []string{"http://b:1"}}}}

	all := func(uint64) bool { return true }
	without := func(ids ...uint64) func(uint64) bool {
		return func(id uint64) bool {
			for _, down := range ids {
				if id == down {
					return false
				}
			}
			return true
		}
	}
	joiner := Member{ID: 5, PeerURLs: []string{"http://e:1"}}
	learner := joiner
	learner.Learner = true
	standby := learner
	standby.Standby = true

	for _, tc := range []struct {
		name string
		got  error
		want error
	}{
		{"add to a healthy cluster", three.CheckAdd(joiner, all), nil},
		{"add to a cluster of one", one.CheckAdd(joiner, all), nil},
		{"add while one is down", three.CheckAdd(joiner, without(3)), ErrUnhealthy},
		{"add while another never started", notStarted.CheckAdd(joiner, all), ErrNotEnoughStarted},
		{"add an ID that was removed", three.CheckAdd(Member{ID: 9}, all), ErrNotFound},
		{"add an ID twice", three.CheckAdd(Member{ID: 2}, all), ErrExists},
		{"add with another's URL", three.CheckAdd(Member{ID: 5, PeerURLs: []string{"http://b:1"}}, all), ErrPeerURLExists},
		{"add a learner", three.CheckAdd(learner, all), nil},
		{"add a learner while one is down", three.CheckAdd(learner, without(3)), ErrUnhealthy},
		{"add a standby while one is down", three.CheckAdd(standby, without(3)), nil},
		{"add a second learner", withLearner.CheckAdd(learner, all), ErrTooManyLearners},
		{"a second learner joins by itself", withLearner.CheckAdd(standby, all), nil},
		{"remove a member that is down", three.CheckRemove(3, without(3)), nil},
		{"remove a healthy member while another is down", three.CheckRemove(2, without(3)), ErrUnhealthy},
		{"remove the last voter", one.CheckRemove(1, all), ErrNotEnoughStarted},
		{"remove a stranger", three.CheckRemove(7, all), ErrNotFound},
		{"remove a learner", withLearner.CheckRemove(4, without(1, 2, 3)), nil},
		{"promote a learner", withLearner.CheckPromote(4, false, all), nil},
		{"promote a learner that is behind", withLearner.CheckPromote(4, true, all), ErrLearnerBehind},
		{"promote a voter", withLearner.CheckPromote(1, false, all), ErrNotLearner},
		{"update to a free URL", three.CheckUpdate(Member{ID: 1, PeerURLs: []string{"http://z:1"}}), nil},
		{"update to another's URL", three.CheckUpdate(Member{ID: 1, PeerURLs: []string{"http://b:1"}}), ErrPeerURLExists},
		{"update a stranger", three.CheckUpdate(Member{ID: 7}), ErrNotFound},
	} {
		if !errors.Is(tc.got, tc.want) {
			t.Errorf("%s: %v, want %v", tc.name, tc.got, tc.want)
		}
	}
}

func TestFormer(t *testing.T) {
	list := List{Members: []Member{{ID: 1, PeerURLs: []string{"http://a:1"}}, {ID: 2, PeerURLs: []string{"http://b:1", "http://b:2"}}}}
	alive := func(id uint64) bool { return id == 1 }
	for _, tc := range []struct {
		name     string
		newcomer Member
		want     uint64
		err      error
	}{
		{"a new address", Member{ID: 3, PeerURLs: []string{"http://c:1"}}, 0, nil},
		{"the address of one that is gone", Member{ID: 3, PeerURLs: []string{"http://b:2"}}, 2, nil},
		{"the address of one that is alive", Member{ID: 3, PeerURLs: []string{"http://a:1"}}, 0, ErrPeerURLExists},
		{"the same newcomer again", Member{ID: 1, PeerURLs: []string{"http://a:1"}}, 1, nil},
	} {
		former, err := list.Former(tc.newcomer, alive)
		if !errors.Is(err, tc.err) || (former == nil) != (tc.want == 0) || former != nil && former.ID != tc.want {
			t.Errorf("%s: got %+v, %v", tc.name, former, err)
		}
	}
}
