package network

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/kmod"
)

// routeProtocol tags the routes that this package creates, so that it never modifies other routes.
const routeProtocol netlink.RouteProtocol = 0x58

const tableName = "xebec-network"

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
	links, err := netlink.LinkList()
	if err != nil {
		return err
	}
	for _, link := range links {
		list, err := netlink.AddrList(link, netlink.FAMILY_V4)
		if err != nil {
			return err
		}
		for _, a := range list {
			if ip, ok := netip.AddrFromSlice(a.IP.To4()); ok && ip == c.Address {
				return netlink.RouteReplace(&netlink.Route{
					LinkIndex: link.Attrs().Index, Dst: ipNet(c.ServiceRange), Src: a.IP, Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_STATIC,
				})
			}
		}
	}
	return fmt.Errorf("no link has the node's address %s", c.Address)
}

// writeRoutes reconciles the kernel's routes to other nodes' pod CIDRs with list.
func writeRoutes(list []route) error {
	old, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Protocol: routeProtocol}, netlink.RT_FILTER_PROTOCOL)
	if err != nil {
		return fmt.Errorf("read routes: %w", err)
	}
	var errs []error
	wanted := map[string]bool{}
	for _, r := range list {
		dst := ipNet(r.pods)
		wanted[dst.String()] = true
		if slices.ContainsFunc(old, func(o netlink.Route) bool { return o.Gw.Equal(r.via.AsSlice()) && o.Dst.String() == dst.String() }) {
			continue
		}
		if err := netlink.RouteReplace(&netlink.Route{Dst: dst, Gw: r.via.AsSlice(), Protocol: routeProtocol}); err != nil {
			errs = append(errs, fmt.Errorf("route to %s by %s: %w", r.pods, r.via, err))
		}
	}
	for _, r := range old {
		if r.Dst != nil && !wanted[r.Dst.String()] {
			if err := netlink.RouteDel(&r); err != nil && !errors.Is(err, unix.ESRCH) {
				errs = append(errs, fmt.Errorf("remove route to %s: %w", r.Dst, err))
			}
		}
	}
	return errors.Join(errs...)
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Masked().Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), 32)}
}

// hidePods masquerades traffic from pods to destinations outside the cluster's pod CIDR.
func hidePods(pods netip.Prefix) error {
	conn, err := nftables.New()
	if err != nil {
		return fmt.Errorf("nftables: %w", err)
	}
	table := &nftables.Table{Name: tableName, Family: nftables.TableFamilyIPv4}
	conn.AddTable(table) // Deleting a missing table would fail the transaction.
	conn.DelTable(table)
	conn.AddTable(table)
	chain := conn.AddChain(&nftables.Chain{
		Name: "postrouting", Table: table, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource,
	})
	network := pods.Masked().Addr().As4()
	const source, destination = 12, 16 // offsets in the IP header
	within := func(offset uint32, op expr.CmpOp) []expr.Any {
		return []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 4},
			&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: net.CIDRMask(pods.Bits(), 32), Xor: make([]byte, 4)},
			&expr.Cmp{Op: op, Register: 1, Data: network[:]},
		}
	}
	conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: append(append(
		within(source, expr.CmpOpEq), within(destination, expr.CmpOpNeq)...), &expr.Masq{})})
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("nftables: make table %s: %w", table.Name, err)
	}
	return nil
}
