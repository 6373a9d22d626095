package nft

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/proxy/rules"
)

// flows matches stale conntrack entries: UDP flows to endpoints that were removed. Unlike a TCP
// connection, such a flow is never reset, so it would blackhole traffic for as long as the client
// keeps sending.
type flows map[flow]bool

type flow struct {
	frontend, endpoint netip.AddrPort
}

// forgetFlows deletes the conntrack entries of UDP flows to endpoints that are not in next.
func forgetFlows(old, next rules.Table) error {
	gone := flows{}
	for f, t := range old {
		if f.Protocol != corev1.ProtocolUDP {
			continue
		}
		for _, e := range missing(t.Endpoints, next[f].Endpoints) {
			gone[flow{netip.AddrPortFrom(f.Address, f.Port), e}] = true
		}
	}
	if len(gone) == 0 {
		return nil
	}
	if _, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, gone); err != nil {
		return fmt.Errorf("forget UDP clients of endpoints that are gone: %w", err)
	}
	return nil
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (g flows) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	to, ok1 := netip.AddrFromSlice(f.Forward.DstIP.To4())
	from, ok2 := netip.AddrFromSlice(f.Reverse.SrcIP.To4())
	if f.Forward.Protocol != unix.IPPROTO_UDP || !ok1 || !ok2 {
		return false
	}
	endpoint := netip.AddrPortFrom(from, f.Reverse.SrcPort)
	return g[flow{netip.AddrPortFrom(to, f.Forward.DstPort), endpoint}] ||
		g[flow{netip.AddrPortFrom(netip.IPv4Unspecified(), f.Forward.DstPort), endpoint}]
}
