package nft

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/proxy/rules"
)

// mayHaveStaleFlows reports whether a change can leave conntrack entries of UDP flows that lead to no
// endpoint. Unlike a TCP connection, such a flow is never reset, so it would blackhole traffic for as
// long as the client keeps sending. A frontend that had no endpoints may have untranslated flows.
func mayHaveStaleFlows(f rules.Frontend, old, next *rules.Target) bool {
	if f.Protocol != corev1.ProtocolUDP {
		return false
	}
	return old == nil || next == nil || len(old.Endpoints) == 0 ||
		slices.ContainsFunc(slices.Concat(old.Endpoints, old.Internal, old.Serving), func(e netip.AddrPort) bool { return !serves(*next, e) })
}

func serves(t rules.Target, e netip.AddrPort) bool {
	return slices.Contains(t.Serving, e) || slices.Contains(t.Endpoints, e) || slices.Contains(t.Internal, e)
}

// forgetFlows deletes the conntrack entries of UDP flows that lead to no endpoint of their frontend.
func (k *Kernel) forgetFlows() error {
	for _, t := range k.tables {
		local, err := t.localAddresses()
		if err != nil {
			return err
		}
		if _, err := k.deleteFlows(netlink.ConntrackTable, netlink.InetFamily(t.socket), flowFilter{k, t, local}); err != nil {
			return err
		}
	}
	k.staleFlows, k.orphanFlows = map[rules.Frontend]bool{}, false
	return nil
}

type flowFilter struct {
	kernel *Kernel
	table  *table
	local  map[netip.Addr]bool
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter. It finds a flow's frontend as the
// chain "dispatch" does.
func (m flowFilter) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	if flow.Forward.Protocol != unix.IPPROTO_UDP {
		return false
	}
	to := netip.AddrPortFrom(addressOf(flow.Forward.DstIP), flow.Forward.DstPort)
	endpoint := netip.AddrPortFrom(addressOf(flow.Reverse.SrcIP), flow.Reverse.SrcPort)
	exact := rules.Frontend{Address: to.Addr(), Port: to.Port(), Protocol: corev1.ProtocolUDP}
	candidates := []rules.Frontend{exact}
	isLocal := m.local[to.Addr()] || to.Addr().IsLoopback()
	if isLocal {
		candidates = append(candidates, exact.AnyAddress())
	}
	removed := m.kernel.orphanFlows && m.table.serviceRange.Contains(to.Addr())
	for _, f := range candidates {
		target, exists := m.kernel.wanted[f]
		switch {
		case !exists:
			removed = removed || m.kernel.staleFlows[f]
		case target.Kind == rules.HostPort && !isLocal, to.Addr().IsLoopback() && !needsLoopback(f, target):
		default:
			return !serves(target, endpoint)
		}
	}
	return removed && endpoint != to
}

func (f family) localAddresses() (map[netip.Addr]bool, error) {
	list, err := netlink.AddrList(nil, int(f.socket))
	if err != nil {
		return nil, fmt.Errorf("list the node's addresses: %w", err)
	}
	local := map[netip.Addr]bool{}
	for _, a := range list {
		local[addressOf(a.IP)] = true
	}
	return local, nil
}

func addressOf(ip []byte) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}
