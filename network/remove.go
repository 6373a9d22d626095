package network

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/nftexpr"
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
	errs = append(errs, removeLinks(podLink, vxlanLink, wireGuardLink), policy.Remove(),
		nftexpr.Remove(nftables.TableFamilyIPv4, tableName), nftexpr.Remove(nftables.TableFamilyIPv6, tableName))
	return errors.Join(errs...)
}
