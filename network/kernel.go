//go:build linux && !client

package network

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/uplink"
)

// routeProtocol tags the routes that this package creates, so that it never modifies other routes.
const routeProtocol netlink.RouteProtocol = 0x58

// masterRulePriority puts the rule that selects masterTable just before that of the main table.
const masterRulePriority = 32000

// routeServices adds a route for each Service CIDR through the node's interface of that family.
// Packets never take this route, because the proxy's rules redirect or reject them. Without any
// route, however, the kernel would fail the node's own connections before they reach those rules.
// A node that lacks an address of the family uses the one on its bridge, once it has that.
func routeServices(c Config, self host) error {
	var errs []error
	for _, f := range c.serviceRanges().Families() {
		if source := cmp.Or(c.addresses().Of(f), self.gateway(f)); source.IsValid() {
			errs = append(errs, routeFrom(source, c.serviceRanges().Of(f)))
		}
	}
	return errors.Join(errs...)
}

func routeFrom(source netip.Addr, to netip.Prefix) error {
	r := &netlink.Route{Dst: ipNet(to), Src: source.AsSlice(), Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_STATIC}
	if have, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, r, netlink.RT_FILTER_DST|netlink.RT_FILTER_SRC); err == nil && len(have) > 0 {
		return nil
	}
	link, err := uplink.Find(source)
	if err != nil {
		return err
	}
	r.LinkIndex = link.Attrs().Index
	if err := netlink.RouteReplace(r); err != nil {
		return fmt.Errorf("route to %s from %s: %w", to, source, err)
	}
	return nil
}

// writeRoutes makes list the only routes that this package has in the kernel. pods are the sources of
// the packets that use masterTable.
func writeRoutes(list []route, pods dualstack.Ranges) error {
	old, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Protocol: routeProtocol}, netlink.RT_FILTER_PROTOCOL|netlink.RT_FILTER_TABLE)
	if err != nil {
		return fmt.Errorf("read routes: %w", err)
	}
	tunnels := tunnelIndexes()
	// A slot holds one route, so a replacement leaves no moment without one.
	type slot struct {
		to            netip.Prefix
		table, metric int
	}
	stale := map[slot]netlink.Route{}
	for _, r := range old {
		stale[slot{prefixOf(r.Dst), r.Table, r.Priority}] = r
	}
	var errs []error
	for _, r := range list {
		have, exists := stale[slot{r.to, r.table, r.metric}]
		device := ""
		for name, index := range tunnels {
			if index == have.LinkIndex {
				device = name
			}
		}
		if r.device != "" && tunnels[r.device] == 0 {
			continue // The tunnel has failed, and its error is reported.
		}
		delete(stale, slot{r.to, r.table, r.metric})
		if exists && addrOf(have.Gw) == r.via && device == r.device {
			continue
		}
		if err := netlink.RouteReplace(r.forKernel(tunnels[r.device])); err != nil {
			errs = append(errs, fmt.Errorf("route to %s by %s: %w", r.to, r.via, err))
		}
	}
	for _, r := range stale {
		r.Flags &= unix.RTNH_F_ONLINK // The kernel rejects the flags that describe a state.
		if err := netlink.RouteDel(&r); err != nil && !errors.Is(err, unix.ESRCH) {
			errs = append(errs, fmt.Errorf("remove route to %s: %w", r.Dst, err))
		}
	}
	for f, number := range map[dualstack.Family]int{dualstack.IPv4: netlink.FAMILY_V4, dualstack.IPv6: netlink.FAMILY_V6} {
		needed := slices.ContainsFunc(list, func(r route) bool { return r.table == masterTable && dualstack.FamilyOf(r.to.Addr()) == f })
		errs = append(errs, writeMasterRule(number, needed, pods.Of(f)))
	}
	return errors.Join(errs...)
}

func (r route) forKernel(device int) *netlink.Route {
	k := &netlink.Route{Dst: ipNet(r.to), Gw: r.via.AsSlice(), LinkIndex: device, Table: r.table, Priority: r.metric, Protocol: routeProtocol}
	switch {
	case r.device == "" && !r.via.IsValid():
		k.Type = unix.RTN_BLACKHOLE
	case !r.via.IsValid():
		k.Scope = netlink.SCOPE_LINK
	case r.device != "" && r.via.Is4():
		k.Flags = unix.RTNH_F_ONLINK
	}
	return k
}

func writeMasterRule(family int, needed bool, pods netip.Prefix) error {
	rules, err := netlink.RuleListFiltered(family, &netlink.Rule{Table: masterTable}, netlink.RT_FILTER_TABLE)
	// A kernel without IPv6 returns the rules of all families.
	i := slices.IndexFunc(rules, func(r netlink.Rule) bool { return r.Protocol == uint8(routeProtocol) && r.Family == family })
	switch {
	case !needed && i >= 0:
		err = netlink.RuleDel(&rules[i])
	case !needed:
		return nil // also on a kernel without policy routing
	case err == nil && i < 0:
		rule := netlink.NewRule()
		rule.Src, rule.Table, rule.Priority, rule.Protocol = ipNet(pods), masterTable, masterRulePriority, uint8(routeProtocol)
		err = netlink.RuleAdd(rule)
	}
	if err != nil {
		return fmt.Errorf("routing rule for the replies to masters: %w", err)
	}
	return nil
}
