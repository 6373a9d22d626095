package preflight

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// hostAddress is an address of this host, with the length of its subnet.
type hostAddress struct {
	netip.Prefix
	link      *netlink.LinkAttrs
	transient bool // an IPv6 privacy address, or one that is about to expire
}

func hostAddresses() ([]hostAddress, error) {
	links, err := dump(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list network interfaces: %w", err)
	}
	all, err := dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}
	var addresses []hostAddress
	for _, link := range links {
		for _, a := range all {
			if a.LinkIndex == link.Attrs().Index {
				transient := a.IP.To4() == nil && a.Flags&(unix.IFA_F_TEMPORARY|unix.IFA_F_DEPRECATED) != 0
				addresses = append(addresses, hostAddress{prefixOf(a.IPNet), link.Attrs(), transient})
			}
		}
	}
	return addresses, nil
}

// hostRoutes returns the routes of the main table.
func hostRoutes() ([]netlink.Route, error) {
	routes, err := dump(func() ([]netlink.Route, error) { return netlink.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	return routes, nil
}

// dump repeats a listing that the kernel interrupted because something changed meanwhile.
func dump[T any](list func() ([]T, error)) (result []T, err error) {
	for range 10 {
		if result, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return result, err
}

// ownLink recognizes the interfaces that a node makes, such as the bridge xebec-pods.
func ownLink(name string) bool { return strings.HasPrefix(name, "xebec-") }

func addrOf(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

// prefixOf takes nil for the destination of a default route.
func prefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(addrOf(n.IP), bits)
}
