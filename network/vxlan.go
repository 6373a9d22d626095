//go:build linux && !client

package network

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
)

const vxlanID = int(routeProtocol)

// syncVXLAN keeps the VXLAN device while a path needs it. The route to a peer's pods has vxlanHop as
// its gateway. A permanent neighbour entry maps that to a hardware address, and a forwarding entry
// maps the hardware address to the other end of the tunnel. Nothing is learned.
func syncVXLAN(s *state) error {
	paths := using(s.paths, overVXLAN)
	if len(paths) == 0 {
		return removeLinks(vxlanLink)
	}
	link, err := ensureVXLAN(s.self.address())
	if err == nil {
		err = setUp(link) // This opens the port.
	}
	if err != nil {
		return fmt.Errorf("create %s: %w; the kernel needs the module vxlan, and UDP port %d must be free", vxlanLink, err, VXLANPort)
	}
	hops, ends := map[netip.Addr]net.HardwareAddr{}, map[netip.Addr]net.HardwareAddr{}
	for _, p := range paths {
		end := p.next().address()
		hops[p.vxlanHop()], ends[end] = hardwareAddress(end), hardwareAddress(end)
	}
	return errors.Join(configureTunnel(link, s, overVXLAN),
		syncNeighbours(link, netlink.FAMILY_ALL, 0, hops), syncNeighbours(link, unix.AF_BRIDGE, netlink.NTF_SELF, ends))
}

// vxlanHop returns an address that stands for the peer on the VXLAN device. It is never sent. That
// of IPv6 is link-local, because the kernel rejects a gateway that it reaches by another device.
func (p path) vxlanHop() netip.Addr {
	if p.family == dualstack.IPv4 {
		return cmp.Or(p.next().addresses.Of(p.family), p.next().gateway(p.family))
	}
	linkLocal := [16]byte{0xfe, 0x80}
	copy(linkLocal[10:], hardwareAddress(p.next().address()))
	return netip.AddrFrom16(linkLocal)
}

func ensureVXLAN(address netip.Addr) (netlink.Link, error) {
	if link, err := netlink.LinkByName(vxlanLink); err == nil {
		if v, ok := link.(*netlink.Vxlan); ok && addrOf(v.SrcAddr) == address && slices.Equal(v.HardwareAddr, hardwareAddress(address)) {
			return link, nil
		}
		if err := netlink.LinkDel(link); err != nil {
			return nil, err
		}
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.HardwareAddr = vxlanLink, hardwareAddress(address)
	if err := netlink.LinkAdd(&netlink.Vxlan{LinkAttrs: attrs, VxlanId: vxlanID, SrcAddr: address.AsSlice(), Port: VXLANPort}); err != nil {
		return nil, err
	}
	return netlink.LinkByName(vxlanLink)
}

func syncNeighbours(link netlink.Link, family, flags int, want map[netip.Addr]net.HardwareAddr) error {
	have, err := netlink.NeighList(link.Attrs().Index, family)
	if err != nil {
		return fmt.Errorf("read the neighbours of %s: %w", vxlanLink, err)
	}
	missing := maps.Clone(want)
	var errs []error
	for _, n := range have {
		switch a := addrOf(n.IP); {
		case n.State&netlink.NUD_PERMANENT == 0:
		case slices.Equal(n.HardwareAddr, missing[a]):
			delete(missing, a)
		default:
			errs = append(errs, netlink.NeighDel(&n))
		}
	}
	for a, hardware := range missing {
		errs = append(errs, netlink.NeighSet(&netlink.Neigh{
			LinkIndex: link.Attrs().Index, Family: family, Flags: flags, State: netlink.NUD_PERMANENT, IP: a.AsSlice(), HardwareAddr: hardware,
		}))
	}
	return errors.Join(errs...)
}
