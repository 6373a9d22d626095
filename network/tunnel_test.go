package network

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
)

func TestModes(t *testing.T) {
	for mode, devices := range map[Mode][2]string{Auto: {"eth0", vxlanLink}, VXLAN: {vxlanLink, vxlanLink}, WireGuard: {wireGuardLink, wireGuardLink}} {
		t.Run(string(mode), func(t *testing.T) {
			l := newLab(t)
			// Only one node has the mode. The others follow it on their paths to that node.
			a, near, far, master := l.addMachine("a", 1, 1, mode), l.addMachine("near", 1, 2, Auto), l.addMachine("far", 2, 3, Auto), l.addMachine("master", 2, 0, "")
			pod, outside := a.addPod(2), l.router.attach("net2", "10.2.0.7", "10.2.0.254")
			others := []*space{near.addPod(2), far.addPod(2)}
			check := func() {
				t.Helper()
				for i, other := range others {
					l.await(func(context.Context) error {
						if route, err := a.try("ip route get " + other.address.String()); !strings.Contains(route, "dev "+devices[i]) {
							return errors.Join(err, errors.New(route))
						}
						return nil
					})
					if source := pod.awaitReach(other, 80); source != pod.address.String() {
						t.Errorf("%s sees the pod as %s", other.address, source)
					}
					other.awaitReach(pod, 80)
					a.awaitReach(other, 80)
				}
				master.awaitReach(pod, 80)
				pod.awaitReach(master.space, 80)
				if source := pod.awaitReach(outside, 80); source != a.address.String() {
					t.Errorf("the outside sees the pod as %s", source)
				}
			}
			check()

			a.sh("nft flush ruleset; ip route flush proto 0x58; ip link delete " + devices[1] + "; ip rule delete priority 32000")
			check()
			a.stop()
			a.start()
			check()

			a.stop()
			l.must(a.do(func() error { return Remove(netip.MustParsePrefix("10.96.0.0/16")) }))
			if left := a.sh("ip link; ip route show table all; ip rule; nft list ruleset"); strings.Contains(left, "xebec") || strings.Contains(left, "10.244") {
				t.Errorf("left after Remove:\n%s", left)
			}
		})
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
