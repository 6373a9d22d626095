package network

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/kmod"
)

// routeProtocol tags the routes that this package creates, so that it never modifies other routes.
const routeProtocol netlink.RouteProtocol = 0x58

// masterRulePriority puts the rule that selects masterTable just before that of the main table.
const masterRulePriority = 32000

// setKernelOptions makes the node forward packets, and pass bridged packets through netfilter.
// Without the latter, a pod that reaches its neighbour through a Service gets responses from the
// neighbour's address and drops them.
func setKernelOptions() error {
	if err := enable("/proc/sys/net/ipv4/ip_forward"); err != nil {
		return fmt.Errorf("enable IP forwarding: %w", err)
	}
	const bridgeFilter = "/proc/sys/net/bridge/bridge-nf-call-iptables"
	if _, err := os.Stat(bridgeFilter); errors.Is(err, fs.ErrNotExist) {
		if err := kmod.Load("br_netfilter"); err != nil {
			return fmt.Errorf("pods cannot use Services or DNS: %w", err)
		}
	}
	return enable(bridgeFilter)
}

func enable(sysctl string) error {
	if value, err := os.ReadFile(sysctl); err == nil && string(value) == "1\n" {
		return nil
	}
	return os.WriteFile(sysctl, []byte("1"), 0)
}

// routeServices adds a route for the Service CIDR through the node's primary interface. Packets
// never take this route, because the proxy's rules redirect or reject them. Without any route,
// however, the kernel would fail the node's own connections before they reach those rules.
func routeServices(c Config) error {
	filter := &netlink.Route{Dst: ipNet(c.ServiceRange), Src: c.Address.AsSlice()}
	if have, err := netlink.RouteListFiltered(netlink.FAMILY_V4, filter, netlink.RT_FILTER_DST|netlink.RT_FILTER_SRC); err == nil && len(have) > 0 {
		return nil
	}
	link, err := uplink(c.Address)
	if err != nil {
		return err
	}
	return netlink.RouteReplace(&netlink.Route{
		LinkIndex: link.Attrs().Index, Dst: ipNet(c.ServiceRange), Src: c.Address.AsSlice(), Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_STATIC,
	})
}

// writeRoutes makes list the only routes that this package has in the kernel. pods is the source of
// the packets that use masterTable.
func writeRoutes(list []route, pods netip.Prefix) error {
	old, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Protocol: routeProtocol}, netlink.RT_FILTER_PROTOCOL|netlink.RT_FILTER_TABLE)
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
	needed := slices.ContainsFunc(list, func(r route) bool { return r.table == masterTable })
	return errors.Join(append(errs, writeMasterRule(needed, pods))...)
}

func (r route) forKernel(device int) *netlink.Route {
	k := &netlink.Route{Dst: ipNet(r.to), Gw: r.via.AsSlice(), LinkIndex: device, Table: r.table, Priority: r.metric, Protocol: routeProtocol}
	switch {
	case r.device == "" && !r.via.IsValid():
		k.Type = unix.RTN_BLACKHOLE
	case !r.via.IsValid():
		k.Scope = netlink.SCOPE_LINK
	case r.device != "":
		k.Flags = unix.RTNH_F_ONLINK
	}
	return k
}

func writeMasterRule(needed bool, pods netip.Prefix) error {
	rules, err := netlink.RuleListFiltered(netlink.FAMILY_V4, &netlink.Rule{Table: masterTable}, netlink.RT_FILTER_TABLE)
	i := slices.IndexFunc(rules, func(r netlink.Rule) bool { return r.Protocol == uint8(routeProtocol) })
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
