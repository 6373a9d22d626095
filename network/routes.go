package network

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// route is a route to another node's pod CIDR.
type route struct {
	pods netip.Prefix
	via  netip.Addr
}

// routes returns the sorted routes to the other nodes' pod CIDRs. It skips nodes without an IP or a
// pod CIDR, which have no pods yet. It ignores a CIDR outside the cluster CIDR, because a node can
// register with any CIDR and could otherwise hijack that traffic.
func routes(self string, pods netip.Prefix, nodes []*corev1.Node) []route {
	var list []route
	for _, n := range nodes {
		if n.Name == self {
			continue
		}
		via, ok := internalIP(n)
		if !ok {
			continue
		}
		for _, text := range n.Spec.PodCIDRs {
			if p, err := netip.ParsePrefix(text); err == nil && pods.Contains(p.Addr()) && p.Bits() >= pods.Bits() {
				list = append(list, route{p.Masked(), via})
			}
		}
	}
	slices.SortFunc(list, func(a, b route) int { return a.pods.Addr().Compare(b.pods.Addr()) })
	return list
}

func internalIP(n *corev1.Node) (netip.Addr, bool) {
	for _, a := range n.Status.Addresses {
		if ip, err := netip.ParseAddr(a.Address); a.Type == corev1.NodeInternalIP && err == nil && ip.Is4() {
			return ip, true
		}
	}
	return netip.Addr{}, false
}
