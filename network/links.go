//go:build linux && !client

package network

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/uplink"
)

const defaultMTU = 1500

// mtu returns the MTU between the hosts. An address on loopback says nothing about the network.
func (c Config) mtu() int {
	if c.MTU != 0 {
		return c.MTU
	}
	if link, err := uplink.Find(c.Address); err == nil && link.Attrs().Flags&net.FlagLoopback == 0 {
		return link.Attrs().MTU
	}
	return defaultMTU
}

// localSubnets returns the subnets that this host reaches without a router.
func localSubnets() ([]netip.Prefix, error) {
	list, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Type: unix.RTN_UNICAST}, netlink.RT_FILTER_TYPE)
	var subnets []netip.Prefix
	for _, r := range list {
		onLink := r.Scope == netlink.SCOPE_LINK || r.Family == netlink.FAMILY_V6 && r.Gw == nil && len(r.MultiPath) == 0
		// A default route to a point-to-point link leads to a router.
		if to := prefixOf(r.Dst); onLink && r.Protocol != routeProtocol && to.Bits() > 1 {
			subnets = append(subnets, to)
		}
	}
	return subnets, err
}

// hardwareAddress derives a locally administered address, so that hosts need not exchange theirs.
func hardwareAddress(a netip.Addr) net.HardwareAddr {
	if a.Is6() {
		sum := sha256.Sum256(a.AsSlice())
		return append(net.HardwareAddr{0x06}, sum[:5]...)
	}
	return append(net.HardwareAddr{0x02, byte(routeProtocol)}, a.AsSlice()...)
}

// syncBridge creates the pods' bridge with the gateway address before the first pod does, because
// probes are sent to that address.
func syncBridge(s *state) error {
	var gateways []netip.Prefix
	for _, f := range s.self.pods.Families() {
		gateways = append(gateways, netip.PrefixFrom(s.self.gateway(f), s.self.pods.Of(f).Bits()))
	}
	if len(gateways) == 0 {
		return nil
	}
	link, err := netlink.LinkByName(podLink)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		attrs := netlink.NewLinkAttrs()
		// A bridge without a hardware address of its own takes that of a port, which changes with pods.
		attrs.Name, attrs.MTU, attrs.HardwareAddr = podLink, s.mtu, hardwareAddress(gateways[0].Addr())
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("create %s: %w", podLink, err)
		}
		link, err = netlink.LinkByName(podLink)
	}
	if err != nil {
		return err
	}
	return errors.Join(setAddresses(link, gateways), setUp(link))
}

// configureTunnel gives a node's tunnel the gateway address. What the node itself sends or
// masquerades into the tunnel then has a source whose replies come back through the tunnel.
func configureTunnel(link netlink.Link, s *state, t transport) error {
	var errs []error
	mtu := s.mtu - t.overhead(s.self.address())
	if link.Attrs().MTU != mtu {
		errs = append(errs, netlink.LinkSetMTU(link, mtu))
	}
	var sources []netip.Prefix
	for _, f := range []dualstack.Family{dualstack.IPv4, dualstack.IPv6} {
		if a := s.self.source(f); a.IsValid() && mtu < leastMTU[f] {
			errs = append(errs, fmt.Errorf("%s needs an MTU of %d, but the tunnel has %d: raise the MTU between the hosts", f, leastMTU[f], mtu))
		} else if a.IsValid() {
			sources = append(sources, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	errs = append(errs, setAddresses(link, sources))
	if err := errors.Join(append(errs, setUp(link))...); err != nil {
		return fmt.Errorf("configure %s: %w", link.Attrs().Name, err)
	}
	return nil
}

func setUp(link netlink.Link) error {
	if link.Attrs().Flags&net.FlagUp != 0 {
		return nil
	}
	return netlink.LinkSetUp(link)
}

// setAddresses makes want the only addresses of one of our links, besides link-local ones.
func setAddresses(link netlink.Link, want []netip.Prefix) error {
	have, err := netlink.AddrList(link, netlink.FAMILY_ALL)
	if err != nil {
		return err
	}
	var errs []error
	for _, a := range have {
		if !slices.Contains(want, prefixOf(a.IPNet)) && a.Scope != unix.RT_SCOPE_LINK {
			errs = append(errs, netlink.AddrDel(link, &a))
		}
	}
	for _, p := range want {
		if slices.ContainsFunc(have, func(a netlink.Addr) bool { return prefixOf(a.IPNet) == p }) {
			continue
		}
		a := &netlink.Addr{IPNet: &net.IPNet{IP: p.Addr().AsSlice(), Mask: ipNet(p).Mask}}
		if p.Addr().Is6() {
			a.Flags = unix.IFA_F_NODAD
			errs = append(errs, prepareIPv6(link.Attrs().Name))
		}
		errs = append(errs, netlink.AddrReplace(link, a))
	}
	return errors.Join(errs...)
}

func removeLinks(names ...string) error {
	var errs []error
	for _, name := range names {
		if link, err := netlink.LinkByName(name); err == nil {
			errs = append(errs, netlink.LinkDel(link))
		}
	}
	return errors.Join(errs...)
}

// tunnelIndexes returns the indexes of the tunnels that exist, by name.
func tunnelIndexes() map[string]int {
	indexes := map[string]int{}
	for _, name := range []string{vxlanLink, wireGuardLink} {
		if link, err := netlink.LinkByName(name); err == nil {
			indexes[name] = link.Attrs().Index
		}
	}
	return indexes
}

func addrOf(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

func prefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(addrOf(n.IP), bits)
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Masked().Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
