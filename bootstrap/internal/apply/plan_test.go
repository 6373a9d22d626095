package apply

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/apply/agent"
	"github.com/xebec-io/xebec/bootstrap/internal/clusterfile"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/loss"
	"github.com/xebec-io/xebec/internal/configfile"
)

var testFlags = Flags{
	Names: []string{"backup", "max-pods", "cluster-cidr", "name", "provider-id"},
	Check: func(name string, values []string) (master, node bool, err error) {
		if slices.Contains(values, "bad") {
			err = errors.New("invalid")
		}
		return name != "max-pods", name != "backup", err
	},
}

const fourHosts = "hosts:\n- {ssh: m1, role: master}\n- {ssh: m2, role: master}\n- {ssh: m3, role: master}\n- {ssh: n1, role: node}\n"

func load(t *testing.T, text string) (*clusterfile.File, []*target, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "cluster.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := clusterfile.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	hosts, err := newTargets(f, testFlags)
	return f, hosts, err
}

// world is a survey. It starts as a healthy cluster of the file's hosts without any settings.
type world struct {
	hosts   []*target
	cluster *agent.Cluster
	leavers map[string]*target
}

func setUp(t *target) *target {
	t.name, t.facts = t.SSH.Host, facts{system: "Linux", machine: "x86_64"}
	t.state = state{identity: []string{"ca"}, record: &host.Record{
		Name: t.name, Master: t.Role.IsMaster(), Node: t.Role.IsNode(), Completed: true, ConfigFile: configfile.Default,
	}}
	return t
}

func (w *world) blank(indexes ...int) {
	for _, i := range indexes {
		w.hosts[i].state = state{}
	}
}

func (w *world) down(i int) {
	w.hosts[i].state, w.hosts[i].name, w.hosts[i].unreachable = state{}, "", errors.New("timeout")
}

func (w *world) leaver(name string) *target {
	t := &target{Host: clusterfile.Host{Role: clusterfile.Node}}
	t.SSH.Host = name
	w.leavers[name], w.cluster.Members = setUp(t), append(w.cluster.Members, agent.Member{Name: name})
	return t
}

func TestPlan(t *testing.T) {
	for _, tc := range []struct {
		name, settings string
		change         func(*world)
		want           []string // the start of each row and note, or parts of the error
		asks           bool
	}{
		{name: "nothing to do", change: func(*world) {}},
		{name: "blank hosts", change: func(w *world) { w.blank(0, 1, 2, 3); w.cluster = nil },
			want: []string{"m1 create", "m2 join", "m3 join", "n1 join", "add-ons install"}},
		{name: "an unfinished init on a later host goes on there", change: func(w *world) {
			w.blank(0, 1, 3)
			w.cluster, w.hosts[2].state.record.Completed, w.hosts[2].state.record.StoreToken = nil, false, "t"
		}, want: []string{"m3 finish creating", "m1 join", "m2 join", "n1 join", "add-ons install"}},
		{name: "an unfinished init beside a cluster", change: func(w *world) {
			w.hosts[0].state.identity, w.hosts[0].state.record.Completed, w.hosts[0].state.record.StoreToken = nil, false, "t"
			w.cluster.Members = w.cluster.Members[1:]
		}, want: []string{"has begun another cluster"}},
		{name: "an unreachable host may have the cluster", change: func(w *world) { w.blank(0, 1, 3); w.down(2); w.cluster = nil },
			want: []string{"none is created"}},
		{name: "only a node remembers the cluster", change: func(w *world) { w.blank(0, 1, 2); w.cluster = nil },
			want: []string{"n1 (line 5)", "--restore"}},
		{name: "no quorum", change: func(w *world) { w.blank(0, 1); w.cluster = nil }, want: []string{"xebec recover"}},
		{name: "stopped masters come first", change: func(w *world) { w.blank(0); w.hosts[1].state.Stopped, w.cluster = true, nil },
			want: []string{"m2 start"}},
		{name: "masters whose nodes are stopped restart one at a time", settings: "{backup: /b}", change: func(w *world) {
			for _, h := range w.hosts[:3] {
				h.state.Stopped, h.state.MasterRuns = true, true
			}
		}, want: []string{"m2 restart the master", "m3 restart the master", "m1 restart the master"}},
		{name: "a stopped node beside a master is only started", change: func(w *world) { w.hosts[1].state.Stopped, w.hosts[1].state.MasterRuns = true, true },
			want: []string{"m2 start"}},
		{name: "a master from before a restore is not started", change: func(w *world) {
			w.cluster.Members[2], w.hosts[2].state.Stopped = agent.Member{Name: "m3"}, true
		}, want: []string{"m3 (line 4)", "not a member of the cluster's store", "xebec reset"}},
		{name: "the first host is reinstalled", change: func(w *world) { w.blank(0) }, want: []string{"m1 REPLACE"}, asks: true},
		{name: "a removed host with volumes is not reset", change: func(w *world) {
			w.cluster.Members, w.hosts[3].state.Volumes = w.cluster.Members[:3], 1
		}, want: []string{"persistent volumes"}},
		{name: "two clusters", change: func(w *world) { w.hosts[3].state.identity = []string{"other"} }, want: []string{"another cluster than m1"}},
		{name: "a changed role", change: func(w *world) { w.hosts[3].state.record.Master = true }, want: []string{"another role"}},
		{name: "one name twice", change: func(w *world) { w.hosts[3].name = "m1" }, want: []string{"line 2 has the same name"}},
		{name: "a wrong clock", change: func(w *world) { w.blank(3); w.hosts[3].facts.clock = time.Hour }, want: []string{"clock"}},
		{name: "another build", change: func(w *world) { w.hosts[1].state.outdated = true; w.blank(3) }, want: []string{"m2 upgrade"}},
		{name: "the sick master first and the leader last", settings: "{backup: /b}", change: func(w *world) { w.cluster.Members[2].MasterProblem = "x" },
			want: []string{"m3 restart the master, with changes to backup", "m2 restart the master,", "m1 restart the master,"}},
		{name: "a file written by hand", change: func(w *world) { w.hosts[3].state.config = []byte("max-pods: 5\n") },
			want: []string{"n1 restart the node, with changes to max-pods; its own"}, asks: true},
		{name: "hosts leave", change: func(w *world) {
			w.leaver("a")
			w.leaver("b").state.Volumes = 1
			w.leaver("c").state.identity = []string{"other"}
			w.cluster.Members = append(w.cluster.Members, agent.Member{Name: "dead", NodeProblem: "x"})
		}, asks: true, want: []string{
			"dead drain and REMOVE from the cluster; leave", "a drain and REMOVE from the cluster; RESET",
			"b drain and REMOVE from the cluster; leave", "c drain and REMOVE from the cluster; leave",
		}},
		{name: "an unreachable host is not removed", change: func(w *world) { w.down(0) }},
		{name: "nor is one whose login is mistyped", change: func(w *world) { w.down(0); w.hosts[0].SSH.Host = "typo" },
			want: []string{"No host is removed"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f, hosts, err := load(t, fourHosts+"settings: "+tc.settings)
			if err != nil {
				t.Fatal(err)
			}
			w := &world{hosts: hosts, cluster: &agent.Cluster{}, leavers: map[string]*target{}}
			for i, h := range hosts {
				master := setUp(h).Role.IsMaster()
				w.cluster.Members = append(w.cluster.Members, agent.Member{Name: h.name, Address: netip.IPv6Loopback(), Master: master, Voter: master, Leader: i == 0})
			}
			if tc.change(w); w.cluster != nil {
				nameUnreachable(hosts, w.cluster)
			}
			p, err := newPlan(f, hosts, w.cluster, w.leavers)
			if err != nil {
				if len(tc.want) == 0 || slices.ContainsFunc(tc.want, func(part string) bool { return !strings.Contains(err.Error(), part) }) {
					t.Errorf("got the error %q, want %q", err, tc.want)
				}
				return
			}
			var got []string
			for _, row := range p.rows() {
				got = append(got, row[0]+" "+row[1])
			}
			if got = append(got, p.notes...); !slices.EqualFunc(got, tc.want, strings.HasPrefix) || p.destructive() != tc.asks {
				t.Errorf("got %q, asking: %v\nwant %q, asking: %v", got, p.destructive(), tc.want, tc.asks)
			}
		})
	}
}

func TestMayRestart(t *testing.T) {
	// The first master is to be restarted: v is a voter, x a voter that is down, and s a standby.
	for masters, want := range map[string]bool{"v": true, "vs": true, "vvv": true, "vvx": false, "xvv": true, "svvx": true, "vvvvx": true, "vvvxx": false, "vvxs": false} {
		var members []agent.Member
		for i, kind := range masters {
			members = append(members, agent.Member{Name: fmt.Sprint(i), Master: true, Voter: kind != 's', MasterProblem: map[rune]string{'x': "down"}[kind]})
		}
		if err := mayRestart(members, "0"); (err == nil) != want {
			t.Errorf("%s: got %v", masters, err)
		}
	}
}

func TestWrongSettingsNameTheLine(t *testing.T) {
	for text, want := range map[string]string{
		"settings: {max-pod: 1}":                               `line 6: unknown key "max-pod": did you mean "max-pods"?`,
		"settings: {max-pods: bad}":                            "line 6: max-pods: invalid",
		"settings: {provider-id: a}":                           "line 6: provider-id names one machine",
		"settings: {name: a}":                                  "line 6: name is not a setting",
		"- {ssh: n2, role: node, settings: {backup: /b}}":      "line 6: backup has no effect",
		"- {ssh: n2, role: node, settings: {cluster-cidr: a}}": "line 6: cluster-cidr concerns the whole cluster",
		"files: [{from: missing, to: /a, hosts: all}]":         "line 6: open",

		"- {ssh: n2, role: node, settings: {provider-id: a}}\n- {ssh: n3, role: node, settings: {provider-id: a}}": "line 7: another host has",
	} {
		if _, _, err := load(t, fourHosts+text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestValuesReachTheHostAsWritten(t *testing.T) {
	for _, values := range [][]string{{"null"}, {"010"}, {"a: b # c", "two\nlines", `"'\`}, {"\r\ufeff"}, {strings.Repeat("long ", 100)}} {
		if got := parseConfig(configText(map[string][]string{"key": values}))["key"]; !slices.Equal(got, values) {
			t.Errorf("got %q, want %q", got, values)
		}
	}
}

func TestPlanListsLosses(t *testing.T) {
	master := &target{}
	master.state.OnDisk = loss.Account{{Kind: loss.Keys, Text: "the keys"}, {Kind: loss.Backup, Text: "a backup"}}
	p := plan{
		remove:  []removal{{name: "dead"}, {name: "m3", reset: master}},
		volumes: map[string]loss.Account{"dead": {{Text: "a database"}}, "stays": {{Text: "another volume"}}},
	}
	var out strings.Builder
	p.write(&out)
	for text, want := range map[string]bool{"without dead:\n  a database": true, "deletes:\n  the keys\nThe": true, "kept-backups:\n  a backup": true, "another": false} {
		if strings.Contains(out.String(), text) != want {
			t.Errorf("%q in the plan should be %v:\n%s", text, want, &out)
		}
	}
}
