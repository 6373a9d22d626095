package nft

import (
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/proxy/rules"
)

// Conntrack keeps a TCP connection as established if the sequence number of its reset is not the
// exact one that it expects. A new connection from the same port then inherits the old translation,
// and fails if that pod is gone. So the entries of a pod that has terminated are deleted. Those of a
// pod that is only unready or no longer selected stay, because its connections may be alive.

// endedRoutes are the frontends and the endpoints that have terminated behind them.
type endedRoutes map[route]bool

type route struct {
	frontend rules.Frontend
	endpoint netip.AddrPort
}

func (r endedRoutes) note(f rules.Frontend, old, next *rules.Target) {
	if old != nil && (next != nil || old.Kind == rules.HostPort) { // The pods of a deleted Service still drain.
		for _, e := range old.Terminating {
			r[route{f, e}] = true
		}
	}
	if next != nil && len(r) > 0 {
		for _, e := range slices.Concat(next.Terminating, next.Endpoints, next.Internal) {
			delete(r, route{f, e})
		}
	}
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (r endedRoutes) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	f := rules.Frontend{Address: addressOf(flow.Forward.DstIP), Port: flow.Forward.DstPort, Protocol: "TCP"}
	e := netip.AddrPortFrom(addressOf(flow.Reverse.SrcIP), flow.Reverse.SrcPort)
	return flow.Forward.Protocol == unix.IPPROTO_TCP && e != netip.AddrPortFrom(f.Address, f.Port) && (r[route{f, e}] || r[route{f.AnyAddress(), e}])
}

// forgetEnded reads the whole conntrack table, so it pauses to take at most a tenth of the time.
func (k *Kernel) forgetEnded() error {
	start := time.Now()
	if len(k.ended) == 0 || start.Before(k.nextScan) {
		return nil
	}
	defer func() { k.nextScan = start.Add(10 * time.Since(start)) }()
	for _, t := range k.tables {
		if _, err := k.deleteFlows(netlink.ConntrackTable, netlink.InetFamily(t.socket), k.ended); err != nil {
			return err
		}
	}
	clear(k.ended)
	return nil
}
