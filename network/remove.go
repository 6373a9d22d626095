package network

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/nftexpr"
	"github.com/xebec-io/xebec/network/internal/policy"
)

// Remove deletes the node's pod bridge, tunnels, routes and nftables tables, if they exist. All pods must
// have been removed first.
func Remove(serviceRange netip.Prefix) error {
	errs := []error{writeRoutes(nil, netip.Prefix{})}
	if serviceRange.IsValid() {
		err := netlink.RouteDel(&netlink.Route{Dst: ipNet(serviceRange), Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_STATIC})
		if err != nil && !errors.Is(err, unix.ESRCH) {
			errs = append(errs, fmt.Errorf("remove route to %s: %w", serviceRange, err))
		}
	}
	errs = append(errs, removeLinks(podLink, vxlanLink, wireGuardLink), nftexpr.Remove(nftables.TableFamilyIPv4, tableName), policy.Remove())
	return errors.Join(errs...)
}
