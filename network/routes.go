//go:build linux && !client

package network

import (
	"net/netip"
	"slices"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// host is a node, or a master that routes to pods without being a node.
type host struct {
	name      string
	addresses dualstack.Addresses
	pods      dualstack.Ranges // zero for a master, and for a node that has no pod CIDR yet
	isNode    bool
	ready     bool
	// mode is empty for a host that has announced none. It is starting, or too old for tunnels.
	mode     Mode
	key      string // the public WireGuard key, if it has announced one
	fellBack bool   // see fallback
	created  int64  // the creation time of its Node, in Unix seconds

	// These matter only in a cluster with nodes behind NAT.
	behindNAT         bool
	isMaster, isRelay bool       // by the labels of a node
	external          netip.Addr // of the primary family; optional
}

// address is where the host's tunnels end.
func (h host) address() netip.Addr { return h.addresses[0] }

// gateway is the node's own address among its pods of a family, or the zero Addr.
func (h host) gateway(f dualstack.Family) netip.Addr { return dualstack.Gateway(h.pods.Of(f)) }

// source is the address from which the host itself sends into a tunnel, or the zero Addr.
func (h host) source(f dualstack.Family) netip.Addr {
	if h.isNode {
		return h.gateway(f)
	}
	return h.addresses.Of(f)
}

// transport is the way from one host to another.
type transport string

const (
	direct        transport = "a direct route"
	overVXLAN     transport = "VXLAN"
	overWireGuard transport = "WireGuard"
)

// overhead returns the bytes that the transport adds to a packet from a host with that address.
func (t transport) overhead(address netip.Addr) int {
	header := ipv4.HeaderLen
	if address.Is6() {
		header = ipv6.HeaderLen
	}
	return map[transport]int{overVXLAN: header + 30, overWireGuard: header + 40}[t]
}

// path is a host and the way that the packets of one IP family take to it.
type path struct {
	host
	family    dualstack.Family
	transport transport
	onLink    bool  // the two hosts share a subnet
	relay     *host // where the transport ends, unless that is the host itself; zero if there is none
	toHost    bool  // it leads to the node's own address, not to its pods
}

// next returns the host at the other end of the transport.
func (p path) next() host {
	if p.relay != nil {
		return *p.relay
	}
	return p.host
}

// size returns the largest packet that the path carries.
func (p path) size(s *state) int {
	if p.behindNAT { // Beyond a relay, it continues with WireGuard.
		return s.mtu - overWireGuard.overhead(s.self.address())
	}
	return s.mtu - p.transport.overhead(s.self.address())
}

// paths decides how self reaches the other hosts in one family. Both ends come to the same result,
// provided that they agree on whether they share a link. links are the subnets that self reaches
// without a router.
func paths(self host, others []host, f dualstack.Family, links []netip.Prefix) []path {
	// A master that has an address, but none of this family, cannot use the family.
	if !self.isNode && self.address().IsValid() && !self.addresses.Of(f).IsValid() {
		return nil
	}
	nodeAddresses := map[netip.Addr]bool{}
	for _, h := range others {
		nodeAddresses[h.address()] = nodeAddresses[h.address()] || h.isNode
	}
	var list []path
	for _, h := range others {
		switch {
		case h.address() == self.address() && !self.behindNAT, !h.source(f).IsValid(), h.isNode && self.isNode && h.name == self.name, h.mode == None:
			continue
		case !h.isNode && (!self.isNode || nodeAddresses[h.address()]):
			continue // Masters exchange no pod traffic, and the address of a former master may be reused.
		}
		p, next := path{host: h, family: f, transport: direct}, h.addresses.Of(f)
		p.onLink = self.addresses.Of(f).IsValid() && slices.ContainsFunc(links, func(l netip.Prefix) bool { return l.Contains(next) })
		switch {
		case self.mode == WireGuard || h.mode == WireGuard || h.behindNAT:
			p.transport = overWireGuard
		case self.mode == "" || h.mode == "":
			if !p.onLink && next != h.address() {
				continue // The secondary family has to wait for a tunnel.
			}
		case self.mode == VXLAN || h.mode == VXLAN || !p.onLink:
			p.transport = overVXLAN
		}
		list = append(list, p)
	}
	return acrossNAT(self, list, chooseRelay(others))
}

// destination is what a path carries: a node's pods, or the replies of pods to a master.
func (p path) destination() netip.Prefix {
	if p.isNode && !p.toHost {
		return p.pods.Of(p.family)
	}
	a := p.addresses.Of(p.family)
	return netip.PrefixFrom(a, a.BitLen())
}

// route is a kernel route. It is a black hole if it has neither a gateway nor a device.
type route struct {
	to     netip.Prefix
	via    netip.Addr
	device string
	table  int
	metric int
}

const (
	mainTable = 254
	// masterTable has the routes to masters. Only packets from pods use it, so the packets of the
	// tunnel itself, which have the same destination, do not enter the tunnel.
	masterTable = 0x58
	// blackHoleMetric ranks a black hole below the route through the tunnel.
	blackHoleMetric = 4096
	// ipv6Metric is what the kernel gives an IPv6 route that has none.
	ipv6Metric = 1024
)

func routes(paths []path) []route {
	var list []route
	for _, p := range paths {
		r := route{to: p.destination(), table: mainTable}
		if !p.isNode {
			r.table = masterTable
		}
		if p.family == dualstack.IPv6 {
			r.metric = ipv6Metric
		}
		switch p.transport {
		case direct:
			if r.via = p.next().addresses.Of(p.family); p.isNode {
				list = append(list, r)
			}
		case overVXLAN:
			r.via, r.device = p.vxlanHop(), vxlanLink
			list = append(list, r)
		case overWireGuard:
			// While the tunnel is missing, packets must not follow the default route in plain text.
			// Those to a master's own address may be needed to get the tunnel back.
			if !p.toHost {
				list = append(list, route{to: r.to, table: r.table, metric: blackHoleMetric})
			}
			if r.device = wireGuardLink; p.next().key != "" {
				list = append(list, r)
			}
		}
	}
	return list
}
