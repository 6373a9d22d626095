package kubelet

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/kubelet/plan"
)

func TestPodIPsFollowTheNodesFamilies(t *testing.T) {
	reported := []string{"10.244.0.2", "10.244.0.3", "fd00:0::2"}
	for node, want := range map[string]string{"10.0.0.1": "10.244.0.2 fd00::2", "fd01::1": "fd00::2 10.244.0.2"} {
		if got := strings.Join(primaryFirst(reported, []netip.Addr{netip.MustParseAddr(node)}), " "); got != want {
			t.Errorf("on %s: got %s, want %s", node, got, want)
		}
	}
}

func TestSandboxesWithOutdatedAddressesAreStranded(t *testing.T) {
	cidrs, _ := dualstack.ParseRanges("10.244.0.0/24,fd00::/64")
	n := &node{cidrs: podCIDRs{CIDRs: cidrs.All(), Changed: time.Unix(2, 0)}}
	for ips, want := range map[string]bool{"10.244.0.2 fd00::2": false, "10.244.0.2": true, "10.244.0.2 fd01::2": true} {
		before, after := &plan.Sandbox{IPs: strings.Fields(ips), Created: time.Unix(1, 0)}, &plan.Sandbox{IPs: strings.Fields(ips), Created: time.Unix(3, 0)}
		if n.stranded(before) != want || n.stranded(after) {
			t.Errorf("%s: stranded is %v before the change and %v after it", ips, n.stranded(before), n.stranded(after))
		}
	}
}
