//go:build linux && !client

package network

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/nft"
	"github.com/xebec-io/xebec/network/internal/policy"
)

// Remove deletes the node's pod bridge, tunnels, routes and nftables tables, if they exist. All pods must
// have been removed first.
func Remove(serviceRanges ...netip.Prefix) error {
	errs := []error{writeRoutes(nil, dualstack.Ranges{})}
	for _, p := range serviceRanges {
		err := netlink.RouteDel(&netlink.Route{Dst: ipNet(p), Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_STATIC})
		if err != nil && !errors.Is(err, unix.ESRCH) {
			errs = append(errs, fmt.Errorf("remove route to %s: %w", p, err))
		}
	}
	errs = append(errs, removePodPorts(), removeLinks(podLink, vxlanLink, wireGuardLink), policy.Remove(),
		nft.Remove(nftables.TableFamilyIPv4, tableName), nft.Remove(nftables.TableFamilyIPv6, tableName))
	return errors.Join(errs...)
}

// removePodPorts deletes the host's ends of the pods' veth pairs. They would go with the pods'
// namespaces, but the kernel destroys those in the background.
func removePodPorts() error {
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("list links: %w", err)
	}
	bridge := slices.IndexFunc(links, func(l netlink.Link) bool { return l.Attrs().Name == podLink })
	var errs []error
	for _, l := range links {
		if bridge >= 0 && l.Type() == "veth" && l.Attrs().MasterIndex == links[bridge].Attrs().Index {
			if err := netlink.LinkDel(l); err != nil && !errors.Is(err, unix.ENODEV) {
				errs = append(errs, fmt.Errorf("delete link %s: %w", l.Attrs().Name, err))
			}
		}
	}
	return errors.Join(errs...)
}
