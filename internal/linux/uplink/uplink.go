// Package uplink finds the interface through which other hosts reach this one.
package uplink

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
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
