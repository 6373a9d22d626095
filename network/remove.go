package network

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Remove deletes the node's pod bridge, routes and nftables table, if they exist. All pods must
// have been removed first.
func Remove(serviceRange netip.Prefix) error {
	errs := []error{writeRoutes(nil)}
	if serviceRange.IsValid() {
		err := netlink.RouteDel(&netlink.Route{Dst: ipNet(serviceRange), Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_STATIC})
		if err != nil && !errors.Is(err, unix.ESRCH) {
			errs = append(errs, fmt.Errorf("remove route to %s: %w", serviceRange, err))
		}
	}
	if link, err := netlink.LinkByName(podLink); err == nil {
		errs = append(errs, netlink.LinkDel(link))
	}
	conn := &nftables.Conn{}
	conn.DelTable(conn.AddTable(&nftables.Table{Name: tableName, Family: nftables.TableFamilyIPv4}))
	return errors.Join(append(errs, conn.Flush())...)
}
