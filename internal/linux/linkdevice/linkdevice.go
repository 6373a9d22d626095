// Package linkdevice keeps a node's end of the links between federated clusters in the kernel: a
// WireGuard interface, the routes into it, and the nftables rules around it.
//
// [Device.Sync] makes them match a [State], and repairs what another program has changed. It keeps
// these promises:
//
//  1. A packet for another cluster's pods is encrypted or dropped, also after the process has ended.
//  2. A peer can send only from its own pod CIDRs, and only to this node's pods.
//  3. Pods keep their source addresses. The node itself sends from its address among its pods.
//
// Which peers a node has, and whether they respond, is left to the federation add-on. Everything
// happens in the caller's network namespace.
package linkdevice

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/nft"
	"github.com/xebec-io/xebec/internal/linux/wireguard"
)

const (
	// Name is that of the interface and of the nftables table.
	Name = "xebec-link"
	// Port is the UDP port of the tunnels.
	Port = 51821

	// routeProtocol tags this package's routes. The pod network has 0x58.
	routeProtocol netlink.RouteProtocol = 0x59
	// The route into the tunnel goes before the one that rejects, which outlives the interface.
	tunnelMetric, rejectMetric = 1024, 4096
)

// State is what a node needs to reach the other clusters.
type State struct {
	Pods   dualstack.Ranges          // the node's own pod CIDRs
	MTU    int                       // of the tunnels
	Ranges []netip.Prefix            // the pod ranges of the other clusters
	Peers  map[string]wireguard.Peer // by public key
}

// Device is a node's end of the links. It is not safe for concurrent use.
type Device struct {
	keyFile string
	log     *slog.Logger
	tunnel  *wireguard.Device // nil if it could not be opened
	table   *nft.Table
	ruled   *dualstack.Ranges // the pod CIDRs in the rules; nil if the rules are not known
}

// Open changes nothing. The first Sync creates keyFile if that is missing.
func Open(keyFile string, log *slog.Logger) (*Device, error) {
	table, err := nft.Open(nftables.TableFamilyINet, Name)
	return &Device{keyFile: keyFile, log: log, table: table}, err
}

// Close leaves routes and rules in place, and the interface if it is the kernel's.
func (d *Device) Close() error {
	d.closeTunnel()
	return d.table.Close()
}

func (d *Device) closeTunnel() {
	if d.tunnel != nil {
		d.tunnel.Close()
		d.tunnel = nil
	}
}

// PublicKey returns the key that peers need, or "" if there is no interface.
func (d *Device) PublicKey() string {
	if d.tunnel == nil {
		return ""
	}
	return d.tunnel.PublicKey()
}

// Sync makes the kernel match s.
func (d *Device) Sync(s State) error {
	// The rules come first, so that the tunnel never has peers without its filter.
	if err := d.writeRules(s.Pods); err != nil {
		return errors.Join(err, writeRoutes(s.Ranges, 0))
	}
	link, err := d.openTunnel()
	if err == nil {
		err = configure(link, s)
	}
	if err != nil {
		return errors.Join(err, writeRoutes(s.Ranges, 0))
	}
	return errors.Join(writeRoutes(s.Ranges, link.Attrs().Index), d.tunnel.SetPeers(s.Peers))
}

func (d *Device) openTunnel() (link netlink.Link, err error) {
	if link, err = netlink.LinkByName(Name); err == nil && d.tunnel != nil {
		return link, nil
	}
	d.closeTunnel()
	if d.tunnel, err = wireguard.Open(Name, Port, d.keyFile, d.log); err != nil {
		return nil, err
	}
	return netlink.LinkByName(Name)
}

func configure(link netlink.Link, s State) error {
	var errs []error
	if link.Attrs().MTU != s.MTU {
		errs = append(errs, netlink.LinkSetMTU(link, s.MTU))
	}
	var missing []netip.Prefix
	for _, p := range s.Pods.All() {
		missing = append(missing, netip.PrefixFrom(dualstack.Gateway(p), p.Addr().BitLen()))
	}
	have, err := netlink.AddrList(link, netlink.FAMILY_ALL)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("read the addresses of %s: %w", Name, err)
	}
	for _, a := range have {
		if i := slices.Index(missing, prefixOf(a.IPNet)); i >= 0 {
			missing = slices.Delete(missing, i, i+1)
		} else if a.Scope != unix.RT_SCOPE_LINK {
			errs = append(errs, netlink.AddrDel(link, &a))
		}
	}
	for _, p := range missing {
		errs = append(errs, netlink.AddrReplace(link, &netlink.Addr{IPNet: ipNet(p), Flags: unix.IFA_F_NODAD}))
	}
	if link.Attrs().Flags&net.FlagUp == 0 {
		errs = append(errs, netlink.LinkSetUp(link))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("configure %s: %w", Name, err)
	}
	return nil
}

// writeRoutes makes the routes to ranges the only ones of this package. With the interface index 0
// they only reject.
func writeRoutes(ranges []netip.Prefix, tunnel int) error {
	stale, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Protocol: routeProtocol}, netlink.RT_FILTER_PROTOCOL)
	if err != nil {
		return fmt.Errorf("read routes: %w", err)
	}
	var errs []error
	for _, to := range ranges {
		wanted := []netlink.Route{{Type: unix.RTN_UNREACHABLE, Priority: rejectMetric}}
		if tunnel != 0 {
			wanted = append(wanted, netlink.Route{LinkIndex: tunnel, Scope: netlink.SCOPE_LINK, Priority: tunnelMetric})
		}
		for _, r := range wanted {
			r.Dst, r.Protocol = ipNet(to), routeProtocol
			if i := slices.IndexFunc(stale, func(old netlink.Route) bool { return prefixOf(old.Dst) == to && old.Priority == r.Priority }); i >= 0 {
				stale = slices.Delete(stale, i, i+1)
			} else if err := netlink.RouteAdd(&r); err != nil {
				errs = append(errs, fmt.Errorf("add the route to %s: %w", to, err))
			}
		}
	}
	return errors.Join(append(errs, removeRoutes(stale))...)
}

func removeRoutes(routes []netlink.Route) error {
	var errs []error
	for _, r := range routes {
		r.Flags = 0 // The kernel rejects the flags that describe a state.
		if err := netlink.RouteDel(&r); err != nil && !errors.Is(err, unix.ESRCH) {
			errs = append(errs, fmt.Errorf("remove the route to %s: %w", r.Dst, err))
		}
	}
	return errors.Join(errs...)
}

// Networks returns the networks that the host reaches by routes of its own. A cluster's range that
// covers a part of one would take its traffic.
func Networks() ([]netip.Prefix, error) {
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Type: unix.RTN_UNICAST}, netlink.RT_FILTER_TYPE)
	if err != nil {
		return nil, fmt.Errorf("read routes: %w", err)
	}
	var list []netip.Prefix
	for _, r := range routes {
		// A wide route through a router, such as a VPN's for 10.0.0.0/8, does not mean that all is used.
		if to := prefixOf(r.Dst); r.Protocol != routeProtocol && r.Gw == nil && len(r.MultiPath) == 0 && to.Bits() > 8 {
			list = append(list, to)
		}
	}
	return list, nil
}

// Remove deletes the interface, the routes and the rules, if they exist.
func Remove() error {
	var errs []error
	if link, err := netlink.LinkByName(Name); err == nil {
		if err := netlink.LinkDel(link); err != nil && !errors.Is(err, unix.ENODEV) {
			errs = append(errs, fmt.Errorf("delete %s: %w", Name, err))
		}
	}
	return errors.Join(append(errs, writeRoutes(nil, 0), nft.Remove(nftables.TableFamilyINet, Name))...)
}

func prefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	a, _ := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), bits)
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
