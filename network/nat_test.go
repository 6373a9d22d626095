package network

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/wellknown/nodelabel"
)

// addHome adds a node behind a NAT router of its own. All such nodes have the same local address.
func (l *lab) addHome(name string, number int) (m *machine, router *space) {
	router = l.router.attach("net2", fmt.Sprint("10.2.0.", 50+number), "10.2.0.254")
	router.sh(`ip link add lan up type bridge; ip address add 192.168.1.254/24 dev lan; echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'add table ip t; add chain ip t out { type nat hook postrouting priority 100; }; add rule ip t out oif eth0 masquerade fully-random'`)
	return l.addMachineIn(router.attach("lan", "192.168.1.10", "192.168.1.254"), name, number, Auto, true), router
}

func (l *lab) label(node, key string) {
	_, err := l.api.CoreV1().Nodes().Patch(l.Context(), node, types.MergePatchType, fmt.Appendf(nil, `{"metadata":{"labels":{%q:""}}}`, key), metav1.PatchOptions{})
	l.must(err)
}

func TestNodesBehindNAT(t *testing.T) {
	l := newLabOf(t, families("ipv4", "ipv4,ipv6"))
	master, near, far := l.addMachine("master", 1, 1, Auto), l.addMachine("near", 1, 2, Auto), l.addMachine("far", 2, 3, Auto)
	dedicated := l.addMachine("dedicated", 1, 0, "")
	l.label("master", nodelabel.ControlPlane)
	a, router := l.addHome("a", 4)
	b, _ := l.addHome("b", 5)
	pod, others := a.addPod(2), []*space{master.addPod(2), near.addPod(2), far.addPod(2), b.addPod(2)}
	check := func() {
		for _, f := range l.pods {
			for _, other := range others {
				if source := other.awaitReach(pod.in(f), 80); source != other.in(f).address.String() {
					l.Errorf("the pod sees %s as %s", other.in(f).address, source)
				}
				pod.awaitReach(other.in(f), 80)
			}
		}
		for _, from := range []*space{master.space, dedicated.space, b.space, others[1]} {
			from.awaitReach(a.space, 80) // as to its kubelet
			from.awaitReach(pod, 80)
		}
	}
	check()

	// The master is no router into a home for what comes through the tunnel.
	neighbour := router.attach("lan", "192.168.1.20", "192.168.1.254")
	pod.awaitReach(neighbour, 80)
	neighbour.sh(`nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c tcp dport 81 counter'`)
	a.sh(`nft 'add table ip t; add chain ip t c { type filter hook prerouting priority -500; }; add rule ip t c tcp dport 81 ip daddr set 192.168.1.20'`)
	_, _ = others[0].fetch(pod, 81) // As if its node had sent a packet for the neighbour into the tunnel.
	if rules := neighbour.sh("nft list ruleset"); !strings.Contains(rules, "packets 0 ") {
		t.Errorf("packets from the tunnel have reached the home network:\n%s", rules)
	}

	router.sh("ip address flush dev eth0; ip address add 10.2.0.77/24 dev eth0; ip route add default via 10.2.0.254")
	l.must(router.do(func() error { return netlink.ConntrackTableFlush(netlink.ConntrackTable) }))
	check()
	a.awaitCondition("probes reach the pods of other nodes")
	near.awaitCondition("probes reach the pods of other nodes")
}

func TestRelayFailsOver(t *testing.T) {
	l := newLab(t)
	first := l.addMachine("first", 1, 1, Auto)
	l.addMachine("second", 1, 2, Auto)
	l.label("first", nodelabel.Relay)
	l.label("second", nodelabel.ControlPlane)
	a, _ := l.addHome("a", 3)
	b, _ := l.addHome("b", 4)
	from, to := a.addPod(2), b.addPod(2)
	from.awaitReach(to, 80)

	first.stop()
	first.sh("ip link set eth0 down")
	if _, err := from.fetch(to, 80); err == nil {
		t.Fatal("the traffic does not pass the chosen relay")
	}
	_, err := l.api.CoreV1().Nodes().PatchStatus(t.Context(), "first", []byte(`{"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}`))
	l.must(err)
	from.awaitReach(to, 80)
	to.awaitReach(from, 80)
}

func TestPathsAcrossNAT(t *testing.T) {
	// The hosts are "NAME ADDRESS WORDS", and the first has the pod CIDR 10.244.1.0/24.
	parse := func(lines ...string) (hosts []host) {
		for i, line := range lines {
			words, has := strings.Fields(line), func(word string) bool { return strings.Contains(line+" ", " "+word+" ") }
			h := host{
				name: words[0], addresses: dualstack.Addresses{netip.MustParseAddr(words[1])}, isNode: true, mode: Auto, key: words[0],
				pods:  dualstack.Ranges{netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", i+1))},
				ready: !has("down"), behindNAT: has("nat"), isMaster: has("master"), isRelay: has("relay"),
			}
			if h.behindNAT {
				h.mode = WireGuard
			}
			if has("external") {
				h.external = netip.MustParseAddr(fmt.Sprint("192.0.2.", i+1))
			}
			hosts = append(hosts, h)
		}
		return hosts
	}
	const home, other = "home 10.244.1.1 nat", "other 10.244.2.1 nat"
	for _, c := range []struct {
		name  string
		hosts []host
		want  string
	}{
		{"no relay", parse(home, other, "w 203.0.113.3"), "map[w:{203.0.113.3:51820 10.244.3.0/24 [] 10s}]"},
		{
			"a master that is up", parse(home, other, "a 10.0.0.3 master down", "b 10.0.0.4 master", "private 100.64.0.5"),
			"map[a:{10.0.0.3:51820 10.244.3.0/24 [] 10s} b:{10.0.0.4:51820 10.244.4.0/24 [10.244.2.0/24 10.244.5.0/24] 10s}]",
		},
		{
			"a chosen relay", parse(home, other, "a 10.0.0.3 master", "r 10.0.0.4 relay"),
			"map[a:{10.0.0.3:51820 10.244.3.0/24 [] 10s} r:{10.0.0.4:51820 10.244.4.0/24 [10.244.2.0/24] 10s}]",
		},
		{
			"a cloud, where only a master's own address is routed", parse(home, "m 10.0.0.2 master external", "w 10.0.0.3 external"),
			"map[m:{192.0.2.2:51820 10.244.2.0/24 [10.0.0.2/32] 10s} w:{192.0.2.3:51820 10.244.3.0/24 [] 10s}]",
		},
		{"a worker with the master's key", parse(home, "m 10.0.0.2 master", "m 203.0.113.3"), "map[m:{10.0.0.2:51820 10.244.2.0/24 [10.244.3.0/24] 10s}]"},
		{"a master only listens", parse("m 10.0.0.1 master", other), "map[other:{invalid AddrPort 10.244.2.0/24 [] 0s}]"},
	} {
		r := &router{Config: Config{PodRange: netip.MustParsePrefix("10.244.0.0/16")}}
		list := paths(c.hosts[0], c.hosts, dualstack.IPv4, nil)
		if got := fmt.Sprint(r.wireGuardPeers(c.hosts[0], using(list, overWireGuard))); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.name, got, c.want)
		}
		if c.name == "no relay" && !strings.Contains(list[0].explain(1440, 0), nodelabel.Relay) {
			t.Errorf("the remedy is %q", list[0].explain(1440, 0))
		}
	}
}
