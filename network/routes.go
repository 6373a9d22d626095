package network

import (
	"net/netip"
	"slices"
)

// host is a node, or a master that routes to pods without being a node.
type host struct {
	name    string
	address netip.Addr
	pods    netip.Prefix // not valid for a master, and for a node that has no pod CIDR yet
	isNode  bool
	ready   bool
	// mode is empty for a host that has announced none. It is starting, or too old for tunnels.
	mode Mode
	key  string // the public WireGuard key, if it has announced one
}

// gateway is the node's own address among its pods.
func (h host) gateway() netip.Addr { return h.pods.Masked().Addr().Next() }

// transport is the way from one host to another.
type transport string

const (
	direct        transport = "a direct route"
	overVXLAN     transport = "VXLAN"
	overWireGuard transport = "WireGuard"
)

// path is a host and the way to it.
type path struct {
	host
	transport transport
}

// paths decides how self reaches the other hosts. Both ends come to the same result, provided that
// they agree on whether they share a link. links are the subnets that self reaches without a router.
func paths(self host, others []host, links []netip.Prefix) []path {
	nodeAddresses := map[netip.Addr]bool{}
	for _, h := range others {
		nodeAddresses[h.address] = nodeAddresses[h.address] || h.isNode
	}
	var list []path
	for _, h := range others {
		switch {
		case h.address == self.address, h.isNode && (!h.pods.IsValid() || self.isNode && h.name == self.name), h.mode == None:
			continue
		case !h.isNode && (!self.isNode || nodeAddresses[h.address]):
			continue // Masters exchange no pod traffic, and the address of a former master may be reused.
		}
		p := path{h, direct}
		switch onLink := slices.ContainsFunc(links, func(l netip.Prefix) bool { return l.Contains(h.address) }); {
		case self.mode == WireGuard || h.mode == WireGuard:
			p.transport = overWireGuard
		case self.mode == "" || h.mode == "":
		case self.mode == VXLAN || h.mode == VXLAN || !onLink:
			p.transport = overVXLAN
		}
		list = append(list, p)
	}
	return list
}

// destination is what a path carries: a node's pods, or the replies of pods to a master.
func (p path) destination() netip.Prefix {
	if p.isNode {
		return p.pods
	}
	return netip.PrefixFrom(p.address, p.address.BitLen())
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
)

func routes(paths []path) []route {
	var list []route
	for _, p := range paths {
		r := route{to: p.destination(), table: mainTable}
		if !p.isNode {
			r.table = masterTable
		}
		switch p.transport {
		case direct:
			if r.via = p.address; p.isNode {
				list = append(list, r)
			}
		case overVXLAN:
			r.via, r.device = p.address, vxlanLink
			list = append(list, r)
		case overWireGuard:
			// While the tunnel is missing, packets must not follow the default route in plain text.
			list = append(list, route{to: r.to, table: r.table, metric: blackHoleMetric})
			if r.device = wireGuardLink; p.key != "" {
				list = append(list, r)
			}
		}
	}
	return list
}
