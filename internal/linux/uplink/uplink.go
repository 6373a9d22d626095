// Package uplink finds the interface through which other hosts reach this one.
package uplink

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The tunnels of the pod network. On a master that is not a node they have a copy of its address.
const (
	VXLANTunnel     = "xebec-vxlan"
	WireGuardTunnel = "xebec-wg"
)

// ErrNotFound means that the host does not have the address, or only on one of those tunnels.
var ErrNotFound = errors.New("no link has the host's address")

// Find returns the interface that has the host's address.
func Find(address netip.Addr) (netlink.Link, error) {
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return nil, err
	}
	for _, a := range addresses {
		if !a.IP.Equal(address.AsSlice()) {
			continue
		}
		link, err := netlink.LinkByIndex(a.LinkIndex)
		if err != nil || link.Attrs().Name != VXLANTunnel && link.Attrs().Name != WireGuardTunnel {
			return link, err
		}
	}
	return nil, cmp.Or(err, fmt.Errorf("%w %s", ErrNotFound, address))
}

// Address is an address of an interface.
type Address struct {
	netip.Prefix
	Static bool // it has no lifetime, unlike a lease
}

// Addresses returns those of an interface's addresses that can be a host's. That leaves out IPv6
// privacy addresses, and deprecated ones, such as the floating addresses that Xebec assigns.
func Addresses(link netlink.Link) ([]Address, error) {
	all, err := netlink.AddrList(link, netlink.FAMILY_ALL)
	var list []Address
	for _, a := range all {
		unfit := unix.IFA_F_DEPRECATED | unix.IFA_F_TENTATIVE
		if a.IP.To4() == nil {
			unfit |= unix.IFA_F_TEMPORARY // For IPv4, this bit marks a secondary address.
		}
		if ip, _ := netip.AddrFromSlice(a.IP); a.Flags&unfit == 0 && ip.IsGlobalUnicast() {
			bits, _ := a.Mask.Size()
			list = append(list, Address{netip.PrefixFrom(ip.Unmap(), bits), a.Flags&unix.IFA_F_PERMANENT != 0})
		}
	}
	return list, err
}

// Stable returns the address that stands for the source of a connection: the source itself, or the
// permanent one in the subnet of a privacy address. It returns the zero Addr if there is none.
func Stable(source netip.Addr) netip.Addr {
	link, err := Find(source)
	if err != nil {
		return netip.Addr{}
	}
	list, _ := Addresses(link) // An incomplete list may do.
	var inSubnet netip.Addr
	for _, p := range list {
		if p.Addr() == source {
			return source
		} else if p.Contains(source) {
			inSubnet = cmp.Or(inSubnet, p.Addr())
		}
	}
	return inSubnet
}

// DropCopies removes from the tunnels an address that the host has lost. Another host may have it
// now, and this one could not reach that host.
func DropCopies(address netip.Addr) error {
	own := &netlink.Addr{IPNet: netlink.NewIPNet(address.AsSlice())}
	for _, name := range []string{VXLANTunnel, WireGuardTunnel} {
		if link, err := netlink.LinkByName(name); err == nil {
			if err := netlink.AddrDel(link, own); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
				return fmt.Errorf("remove %s from %s: %w", address, name, err)
			}
		}
	}
	return nil
}
