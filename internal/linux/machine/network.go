package machine

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// Bridge is the Linux bridge that connects machines to each other and to this host.
type Bridge struct {
	Name    string       // interface name; at most 15 characters
	Address netip.Prefix // the host's address on the bridge
	IPv6    netip.Prefix // its optional second address there
	// Contained lists the CIDRs that machines use among themselves. The host has blackhole routes
	// for them, so that such traffic never leaves by the default route.
	Contained []netip.Prefix
}

func (b Bridge) addresses() []netip.Prefix { return dualstack.Ranges{b.Address, b.IPv6}.All() }

// bridgeGroup is the interface group of every Bridge, which lets rules match these bridges.
const bridgeGroup = 0x58

// ErrBridgeTaken means that an interface with the bridge's name has another owner.
var ErrBridgeTaken = errors.New("belongs to another cluster or program")

// CheckOwner returns an error that wraps ErrBridgeTaken if the interface exists and is not this
// bridge, or if machines other than own are attached to it.
func (b Bridge) CheckOwner(own []Machine) error {
	link, err := netlink.LinkByName(b.Name)
	if missing := (netlink.LinkNotFoundError{}); errors.As(err, &missing) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("bridge %s: %w", b.Name, err)
	}
	taken := fmt.Errorf("the network interface %s %w", b.Name, ErrBridgeTaken)
	addresses, err := netlink.AddrList(link, netlink.FAMILY_V4)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("bridge %s: %w", b.Name, err)
	}
	// The group marks a bridge whose setup was interrupted before it got the address.
	if !slices.ContainsFunc(addresses, address(b.Address).Equal) && (len(addresses) > 0 || link.Attrs().Group != bridgeGroup) {
		return taken
	}
	links, err := listLinks()
	if err != nil {
		return err
	}
	for _, l := range links {
		var pid int
		if _, err := fmt.Sscanf(l.Attrs().Name, portName, &pid); err != nil || l.Attrs().MasterIndex != link.Attrs().Index {
			continue
		}
		// Skip dead machines. The veth of an exited machine can linger, and an exiting machine has
		// already closed its files.
		_, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/1", pid))
		if err == nil && !slices.ContainsFunc(own, func(m Machine) bool { return m.PID == pid }) {
			return taken
		}
	}
	return nil
}

// portName is the name format for the host end of a machine's veth pair. It takes the PID.
const portName = "xb%d"

// listLinks lists the network interfaces, retrying if a concurrent change interrupts the dump.
func listLinks() (links []netlink.Link, err error) {
	for range 10 {
		if links, err = netlink.LinkList(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("list network interfaces: %w", err)
	}
	return links, nil
}

// NewBridge creates the bridge and its blackhole routes.
func NewBridge(b Bridge) error {
	// Set a fixed MAC address. Otherwise the bridge uses that of a port, and changes it when the
	// port is removed.
	ip := b.Address.Addr().As4()
	mac := net.HardwareAddr{0x02, bridgeGroup, ip[0], ip[1], ip[2], ip[3]}
	err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: b.Name, Group: bridgeGroup, HardwareAddr: mac}})
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("make bridge %s: %w", b.Name, err)
	}
	link, err := netlink.LinkByName(b.Name)
	if err != nil {
		return fmt.Errorf("bridge %s: %w", b.Name, err)
	}
	for _, p := range b.addresses() {
		if err := netlink.AddrReplace(link, address(p)); err != nil {
			return fmt.Errorf("bridge %s: set address %s: %w", b.Name, p, err)
		}
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("bridge %s: %w", b.Name, err)
	}
	for _, p := range b.Contained {
		if err := netlink.RouteReplace(b.blackhole(p)); err != nil {
			return fmt.Errorf("route %s: %w", p, err)
		}
	}
	return nil
}

// Remove deletes the bridge and its routes. It is idempotent.
func (b Bridge) Remove() error {
	var errs []error
	for _, p := range b.Contained {
		if err := netlink.RouteDel(b.blackhole(p)); err != nil && !errors.Is(err, unix.ESRCH) {
			errs = append(errs, fmt.Errorf("remove route %s: %w", p, err))
		}
	}
	if err := removeLinks(b.Name); err != nil {
		errs = append(errs, fmt.Errorf("remove bridge %s: %w", b.Name, err))
	}
	return errors.Join(errs...)
}

// removeLinks deletes a bridge and its ports. The kernel would remove the ports of exited machines
// itself, but only after their last connection has timed out.
func removeLinks(bridge string) error {
	link, err := netlink.LinkByName(bridge)
	if missing := (netlink.LinkNotFoundError{}); errors.As(err, &missing) {
		return nil
	}
	if err != nil {
		return err
	}
	all, err := listLinks()
	if err != nil {
		return err
	}
	for _, l := range all {
		if l.Attrs().MasterIndex == link.Attrs().Index {
			if err := netlink.LinkDel(l); err != nil && !errors.Is(err, unix.ENODEV) {
				return fmt.Errorf("link %s: %w", l.Attrs().Name, err)
			}
		}
	}
	return netlink.LinkDel(link)
}

// blackhole returns the blackhole route for p. Its metric is specific to the bridge, so that
// several bridges can contain the same CIDR and each removes only its own route.
func (b Bridge) blackhole(p netip.Prefix) *netlink.Route {
	own := b.Address.Masked().Addr().As4()
	return &netlink.Route{Dst: ipNet(p.Masked()), Type: unix.RTN_BLACKHOLE, Priority: int(own[1])<<16 | int(own[2])<<8 | int(own[3]) | 1}
}

// connect sets up lo and eth0, a veth attached to the bridge, in a process's network namespace.
func connect(pid int, cfg Config) error {
	ns, err := netns.GetFromPid(pid)
	if err != nil {
		return fmt.Errorf("network namespace: %w", err)
	}
	defer ns.Close()
	inside, err := netlink.NewHandleAt(ns)
	if err != nil {
		return fmt.Errorf("network namespace: %w", err)
	}
	defer inside.Close()

	bridge, err := netlink.LinkByName(cfg.Bridge)
	if err != nil {
		return fmt.Errorf("bridge %s: %w", cfg.Bridge, err)
	}
	// The host end needs a unique name. The kernel removes both ends along with the namespace.
	attrs := netlink.NewLinkAttrs()
	attrs.Name = fmt.Sprintf(portName, pid)
	attrs.MasterIndex = bridge.Attrs().Index
	// A restarted machine keeps its MAC address, so the ARP entries of its neighbours stay valid.
	mac := append(net.HardwareAddr{0x02, 0x78}, cfg.Address.Addr().AsSlice()[:4]...)
	veth := &netlink.Veth{LinkAttrs: attrs, PeerName: "eth0", PeerNamespace: netlink.NsFd(ns), PeerHardwareAddr: mac}
	if err := netlink.LinkAdd(veth); err != nil {
		return fmt.Errorf("link to bridge %s: %w", cfg.Bridge, err)
	}
	outer, err := netlink.LinkByName(attrs.Name)
	if err != nil {
		return err
	}
	if err := netlink.LinkSetUp(outer); err != nil {
		return err
	}
	eth0, err := inside.LinkByName("eth0")
	if err != nil {
		return err
	}
	for _, p := range (dualstack.Ranges{cfg.Address, cfg.IPv6}).All() {
		if err := inside.AddrAdd(eth0, address(p)); err != nil {
			return fmt.Errorf("set address %s: %w", p, err)
		}
	}
	for _, name := range []string{"lo", "eth0"} {
		link, err := inside.LinkByName(name)
		if err != nil {
			return err
		}
		if err := inside.LinkSetUp(link); err != nil {
			return err
		}
	}
	if cfg.Router.IsValid() {
		if err := inside.RouteAdd(&netlink.Route{LinkIndex: eth0.Attrs().Index, Gw: cfg.Router.AsSlice()}); err != nil {
			return fmt.Errorf("add the default route: %w", err)
		}
	}
	return nil
}

func address(p netip.Prefix) *netlink.Addr {
	a := &netlink.Addr{IPNet: &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}}
	if p.Addr().Is6() {
		a.Flags = unix.IFA_F_NODAD // The address is usable at once.
	}
	return a
}

func ipNet(p netip.Prefix) *net.IPNet { return address(p).IPNet }
