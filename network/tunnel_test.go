package network

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mdlayher/ndp"

	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestModes(t *testing.T) {
	for name, s := range map[string]stack{
		"IPv4":            families("ipv4", "ipv4"),
		"dual stack":      families("ipv4,ipv6", "ipv4,ipv6"),
		"hosts with IPv4": families("ipv4", "ipv4,ipv6"),
		"hosts with IPv6": families("ipv6", "ipv6,ipv4"),
	} {
		for _, mode := range []Mode{Auto, VXLAN, WireGuard} {
			t.Run(name+"/"+string(mode), func(t *testing.T) { newLabOf(t, s).testMode(mode) })
		}
	}
}

func (l *lab) testMode(mode Mode) {
	// Only one node has the mode. The others follow it on their paths to that node.
	a, near, far, master := l.addMachine("a", 1, 1, mode), l.addMachine("near", 1, 2, Auto), l.addMachine("far", 2, 3, Auto), l.addMachine("master", 2, 0, "")
	pod, outside := a.addPod(2), l.router.attach("net2", "10.2.0.7", "10.2.0.254")
	nearPod, farPod := near.addPod(2), far.addPod(2)
	tunnel := map[Mode]string{Auto: vxlanLink, VXLAN: vxlanLink, WireGuard: wireGuardLink}[mode]
	check := func() {
		for _, f := range l.pods {
			pod, hostsHaveIt := pod.in(f), slices.Contains(l.hosts, f)
			for _, other := range []*space{nearPod, farPod} {
				device := tunnel
				if mode == Auto && other == nearPod && hostsHaveIt {
					device = "eth0"
				}
				other = other.in(f)
				a.awaitOutput("ip route get "+other.address.String(), "dev "+device)
				if source := pod.awaitReach(other, 80); source != pod.address.String() {
					l.Errorf("%s sees the pod as %s", other.address, source)
				}
				other.awaitReach(pod, 80)
				a.awaitReach(other, 80)
			}
			services := a.agent.Services.Of(f)
			a.awaitOutput("ip -4 route; ip -6 route", services.String()+" dev")
			if !hostsHaveIt {
				continue
			}
			master.awaitReach(pod, 80)
			pod.awaitReach(master.in(f), 80)
			if source := pod.awaitReach(outside.in(f), 80); source != a.in(f).address.String() {
				l.Errorf("the outside sees the pod as %s", source)
			}
		}
	}
	check()

	// WireGuard's peers take 15 seconds to notice a new device, so one stack is enough for that mode.
	if mode != WireGuard || len(l.hosts) == 2 {
		a.sh("nft flush ruleset; ip route flush proto 0x58; ip -6 route flush proto 0x58; ip link delete " + tunnel +
			"; ip rule delete priority 32000 || ip -6 rule delete priority 32000")
		check()
		a.stop()
		a.start()
		check()
	}

	a.stop()
	l.must(a.do(func() error { return Remove(a.agent.Services.All()...) }))
	left := a.sh("ip link; ip route show table all; ip rule; ip -6 rule; nft list ruleset")
	if regexp.MustCompile(`xebec|10[.:](244|96)[.:]`).MatchString(left) {
		l.Errorf("left after Remove:\n%s", left)
	}
}

func TestBrokenPathsAreReported(t *testing.T) {
	l := newLab(t)
	a, _, _ := l.addMachine("a", 1, 1, Auto), l.addMachine("narrow", 2, 2, Auto), l.addMachine("closed", 2, 3, Auto)
	l.addMachine("fine", 2, 4, Auto)
	l.router.sh(`nft 'add table ip t; add chain ip t c { type filter hook prerouting priority -500; }
		add rule ip t c ip daddr 10.2.0.102 ip length > 1400 drop; add rule ip t c ip daddr 10.2.0.103 udp dport 8472 drop'`)
	a.awaitCondition("closed does not answer over VXLAN: open UDP port 8472 between the hosts; packets of 1450 bytes do not reach narrow")
	l.router.sh("nft flush ruleset")
	a.awaitCondition("probes reach the pods of other nodes")
}

func TestStrangersCannotUseTheTunnel(t *testing.T) {
	l := newLab(t)
	a, b := l.addMachine("a", 1, 1, Auto), l.addMachine("b", 2, 2, Auto)
	pod, peer := a.addPod(2), b.addPod(2)
	peer.awaitReach(pod, 80)
	pod.sh(`nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c ip saddr 10.244.2.99 counter'`)
	stranger := l.router.attach("net2", "10.2.0.7", "10.2.0.254")
	stranger.sh(`ip link add v up type vxlan id 88 remote 10.1.0.101 dstport 8472; ip address add 10.244.2.99/16 dev v
		ip neighbour add 10.244.1.2 dev v lladdr ` + hardwareAddress(a.address).String())
	_, _ = stranger.fetch(pod, 80) // A reply could not reach it in any case.
	if rules := pod.sh("nft list ruleset"); !strings.Contains(rules, "packets 0 ") {
		t.Errorf("the stranger's packets have reached the pod:\n%s", rules)
	}
}

func TestEachFamilyIsProbed(t *testing.T) {
	l := newLabOf(t, families("ipv4,ipv6", "ipv4,ipv6"))
	a, narrow, deaf := l.addMachine("a", 1, 1, Auto), l.addMachine("narrow", 2, 2, Auto), l.addMachine("deaf", 1, 3, Auto)
	l.addMachine("fine", 2, 4, Auto)
	const drop = `nft 'add table ip6 t; add chain ip6 t c { type filter hook input priority 0; }; add rule ip6 t c icmpv6 type echo-request %s drop'`
	narrow.sh(fmt.Sprintf(drop, "meta length 1450"))
	deaf.sh(fmt.Sprintf(drop, ""))
	a.awaitCondition("deaf (IPv6) does not answer over a direct route: if the network drops packets with pod addresses, " +
		"use --network vxlan; packets of 1450 bytes do not reach narrow (IPv6) over VXLAN")
}

// Another program has the tunnel's port. The node says so, sends nothing in plain text that should be
// encrypted, and recovers when the port is free.
func TestTunnelCannotBeCreated(t *testing.T) {
	for mode, port := range map[Mode]int{VXLAN: VXLANPort, WireGuard: WireGuardPort} {
		t.Run(string(mode), func(t *testing.T) {
			l := newLab(t)
			a := l.addMachine("a", 1, 1, Auto)
			var squatter net.PacketConn
			l.must(a.do(func() (err error) { squatter, err = net.ListenPacket("udp4", fmt.Sprint(":", port)); return err }))
			defer squatter.Close()
			pod, near, far := a.addPod(2), l.addMachine("near", 1, 2, Auto).addPod(2), l.addMachine("far", 1, 3, mode).addPod(2)
			a.awaitCondition(fmt.Sprint("UDP port ", port))
			pod.awaitReach(near, 80)
			if mode == WireGuard {
				a.awaitOutput("ip route", "blackhole 10.244.3.0/24")
				pod.checkBlocked(far, 80)
			}
			l.must(squatter.Close())
			pod.awaitReach(far, 80)
		})
	}
}

// With forwarding on, the kernel ignores router advertisements unless accept_ra is 2, and drops the
// routes that it has from them.
func TestAdvertisedDefaultRouteStays(t *testing.T) {
	l := newLabOf(t, families("ipv6", "ipv6"))
	a := l.addMachine("a", 1, 1, Auto)
	a.addPod(2)
	a.stop()
	a.sh("ip -6 route delete default; cd " + ipv6Conf + "; echo 0 >all/forwarding; echo 1 >eth0/accept_ra")
	waittest.Retry(l, func(context.Context) error {
		l.must(l.router.do(func() error {
			link, err := net.InterfaceByName("net1")
			if err != nil {
				return err
			}
			conn, _, err := ndp.Listen(link, ndp.LinkLocal)
			if err != nil {
				return err
			}
			defer conn.Close()
			return conn.WriteTo(&ndp.RouterAdvertisement{RouterLifetime: time.Hour}, nil, netip.IPv6LinkLocalAllNodes())
		}))
		_, err := a.try("ip -6 route show default | grep 'proto ra'")
		return err
	})
	a.start()
	a.awaitOutput("cat "+ipv6Conf+"all/forwarding", "1")
	a.sh("ip -6 route show default | grep 'proto ra'; grep -x 0 " + ipv6Conf + podLink + "/accept_ra")
}

func TestRemovedSetElementsReturn(t *testing.T) {
	l := newLab(t)
	a, b := l.addMachine("a", 1, 1, Auto), l.addMachine("b", 2, 2, Auto)
	l.addPolicy("other", "{podSelector: {matchLabels: {app: other}}}")
	pod, peer := a.runPod("server", 2), b.runPod("client", 2)
	for _, flush := range []string{
		"nft flush set ip xebec-network peers",
		`for s in $(nft list table inet xebec-policy | awk '$1 == "set" { print $2 }'); do nft flush set inet xebec-policy $s; done`,
	} {
		peer.awaitReach(pod, 80)
		a.sh(flush)
	}
	peer.awaitReach(pod, 80)
}
