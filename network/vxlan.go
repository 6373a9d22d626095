package network

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const vxlanID = int(routeProtocol)

// syncVXLAN keeps the VXLAN device while a path needs it. The route to a peer's pods has the peer's
// address as its gateway. A permanent neighbour entry maps that to a hardware address, and a
// forwarding entry maps the hardware address to the other end of the tunnel. Nothing is learned.
func syncVXLAN(s *state) error {
	paths := using(s.paths, overVXLAN)
	if len(paths) == 0 {
		return removeLinks(vxlanLink)
	}
	link, err := ensureVXLAN(s.self.address)
	if err != nil {
		return fmt.Errorf("create %s: %w; the kernel needs the module vxlan, and UDP port %d must be free", vxlanLink, err, VXLANPort)
	}
	var peers []netip.Addr
	for _, p := range paths {
		peers = append(peers, p.address)
	}
	if err := configureTunnel(link, s, vxlanOverhead); err != nil {
		return err
	}
	return errors.Join(syncNeighbours(link, unix.AF_INET, 0, peers), syncNeighbours(link, unix.AF_BRIDGE, netlink.NTF_SELF, peers))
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

func syncNeighbours(link netlink.Link, family, flags int, peers []netip.Addr) error {
	have, err := netlink.NeighList(link.Attrs().Index, family)
	if err != nil {
		return fmt.Errorf("read the neighbours of %s: %w", vxlanLink, err)
	}
	missing := map[netip.Addr]bool{}
	for _, a := range peers {
		missing[a] = true
	}
	var errs []error
	for _, n := range have {
		switch a := addrOf(n.IP); {
		case n.State&netlink.NUD_PERMANENT == 0:
		case missing[a] && slices.Equal(n.HardwareAddr, hardwareAddress(a)):
			delete(missing, a)
		default:
			errs = append(errs, netlink.NeighDel(&n))
		}
	}
	for a := range missing {
		errs = append(errs, netlink.NeighSet(&netlink.Neigh{
			LinkIndex: link.Attrs().Index, Family: family, Flags: flags, State: netlink.NUD_PERMANENT, IP: a.AsSlice(), HardwareAddr: hardwareAddress(a),
		}))
	}
	return errors.Join(errs...)
}
