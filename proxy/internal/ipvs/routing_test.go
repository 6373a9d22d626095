package ipvs

import (
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

// This part needs no IPVS in the kernel.
func TestMarkedPacketsAreDeliveredLocally(t *testing.T) {
	namespacetest.NeedIPv6(t)
	n := namespacetest.NewNetwork(t)
	n.Run(`ip link add in up type veth peer out; ip link set out up; ip address add 192.0.2.1/24 dev in; ip address add 2001:db8::1/64 dev in nodad
		cd /proc/sys/net; for f in ipv4/ip_forward ipv6/conf/all/forwarding ipv4/conf/all/rp_filter ipv4/conf/all/src_valid_mark; do echo 1 >$f; done`)
	const state = "ip rule; ip -6 rule; ip route show table all type local | grep default || true"
	before := n.Run(state)
	do := func(f func() error) {
		t.Helper()
		if err := n.Do(f); err != nil {
			t.Fatal(err)
		}
	}
	routed := func(f dualstack.Family) (is bool) {
		do(func() error { is = isRouted([]dualstack.Family{f}); return nil })
		return is
	}
	for family, prefix := range map[dualstack.Family]string{dualstack.IPv4: "192.0.2.", dualstack.IPv6: "2001:db8::"} {
		for range 2 {
			do(func() error { return addRules(family) })
		}
		arriving := " from " + prefix + "2 iif in"
		for packet, local := range map[string]bool{arriving + " mark 0x8001": true, arriving: false, " mark 0x8000": false} {
			if got := n.Run("ip route get " + prefix + "7" + packet); strings.HasPrefix(got, "local") != local {
				t.Errorf("%s%s: %s", family, packet, got)
			}
		}
		if !routed(family) {
			t.Errorf("%s is not seen as routed", family)
		}
	}
	if n.Run("ip route flush table 22614"); routed(dualstack.IPv4) {
		t.Error("the flush is not noticed")
	}
	do(Remove)
	if after := n.Run(state); after != before {
		t.Errorf("left behind:\n%s", after)
	}
}
