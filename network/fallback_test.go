package network

import (
	"fmt"
	"testing"
	"time"
)

func TestFallbackDecision(t *testing.T) {
	near := func(name string, t transport) path {
		return path{host: host{name: name}, transport: t, onLink: true}
	}
	for _, c := range []struct {
		name     string
		fellBack bool
		worked   bool
		paths    []path // the one named up answers
		want     int    // the round of the change; 0: none
	}{
		{"no direct route works", false, false, []path{near("a", direct), {host: host{name: "up"}, transport: overVXLAN}}, failureThreshold},
		{"one works", false, false, []path{near("a", direct), near("up", direct)}, 0},
		{"the peer may be restarting", false, true, []path{near("a", direct)}, rebootRounds},
		{"the peer has chosen the tunnel", false, false, []path{near("a", overVXLAN), near("b", overWireGuard)}, 0},
		{"VXLAN fails too", true, false, []path{near("a", overVXLAN)}, failureThreshold},
		{"VXLAN works", true, false, []path{near("a", overVXLAN), near("up", overVXLAN)}, 0},
	} {
		f, failures, got := fallback{worked: c.worked}, map[string]failure{}, 0
		for _, p := range c.paths {
			failures[p.label()] = failure{silent: p.name != "up"}
		}
		for round := 1; round <= 2*rebootRounds && got == 0; round++ {
			if f.observe(host{fellBack: c.fellBack, created: time.Now().Unix()}, c.paths, failures) != nil {
				got = round
			}
		}
		if got != c.want {
			t.Errorf("%s: a change in round %d, want %d", c.name, got, c.want)
		}
	}
}

// After a power cut, the other nodes count as Ready before they have their bridges.
func TestFallbackWaitsAfterARestart(t *testing.T) {
	var f fallback
	peer := []path{{host: host{name: "a"}, transport: direct, onLink: true}}
	self := host{created: time.Now().Add(-time.Hour).Unix()}
	for round := 1; round <= rebootRounds; round++ {
		if due := f.observe(self, peer, map[string]failure{peer[0].label(): {silent: true}}) != nil; due != (round == rebootRounds) {
			t.Errorf("round %d: due is %t", round, due)
		}
	}
}

// The link carries only packets between the hosts' own addresses, as a VPN does.
func TestAutoFallsBackToVXLAN(t *testing.T) {
	l := newLab(t)
	a, b := l.addMachine("a", 1, 1, Auto), l.addMachine("b", 1, 2, Auto)
	for _, m := range []*machine{a, b} {
		m.sh(fmt.Sprintf("nft 'add table ip t; add chain ip t c { type filter hook prerouting priority -500; }; add rule ip t c iif eth0 ip daddr != %s drop'", m.address))
	}
	pod, peer := a.addPod(2), b.addPod(2)
	pod.awaitReach(peer, 80)
	a.awaitOutput("ip route get "+peer.address.String(), "dev "+vxlanLink)
}
