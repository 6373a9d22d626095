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
)

// Bridge is the network that joins machines with one another and with this host.
type Bridge struct {
	Name    string       // of the link; 15 characters at most
	Address netip.Prefix // this host's own on the bridge
	// Contained are ranges that machines use among themselves. This host drops what is sent to them, so that it never leaves by the default route.
	Contained []netip.Prefix
}

// bridgeGroup is the link group of every Bridge, by which rules tell them from other interfaces.
const bridgeGroup = 0x58

// ErrBridgeTaken says that an interface of the bridge's name belongs to somebody else.
var ErrBridgeTaken = errors.New("belongs to another cluster or program")

// CheckOwner returns an error that wraps ErrBridgeTaken if the interface exists and is not this
// bridge, or if other machines than the given ones run on it.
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
		// The link of a machine that ended can linger, and one that is ending has closed its files.
		_, err := os.Readlink(fmt.Sprintf("/proc/%d/fd/1", pid))
		if err == nil && !slices.ContainsFunc(own, func(m Machine) bool { return m.PID == pid }) {
			return taken
		}
	}
	return nil
}

// portName is the format of the host's end of a machine's link, with the machine's pid.
const portName = "xb%d"

// listLinks repeats a listing that the kernel interrupted because links changed meanwhile.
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

// NewBridge makes the link and the routes that b describes.
func NewBridge(b Bridge) error {
	// Without an address of its own, a bridge takes that of a port and changes it when the port goes.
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
	if err := netlink.AddrReplace(link, address(b.Address)); err != nil {
		return fmt.Errorf("bridge %s: set address %s: %w", b.Name, b.Address, err)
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

// Remove takes the link and the routes away; it is no error if they are gone.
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

// removeLinks removes a bridge with the links on it. Those of machines that ended would go by themselves, but only when the last of their connections timed out.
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

// blackhole has a metric of the bridge's own: several bridges may contain the same ranges, and each removes only what it made.
func (b Bridge) blackhole(p netip.Prefix) *netlink.Route {
	own := b.Address.Masked().Addr().As4()
	return &netlink.Route{Dst: ipNet(p.Masked()), Type: unix.RTN_BLACKHOLE, Priority: int(own[1])<<16 | int(own[2])<<8 | int(own[3]) | 1}
}

// connect gives the namespace of a process a loopback and a link eth0 to the bridge.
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
	// The outer end needs a name that is unique on this host; the kernel removes both ends with the namespace.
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
	if err := inside.AddrAdd(eth0, address(cfg.Address)); err != nil {
		return fmt.Errorf("set address %s: %w", cfg.Address, err)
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
	return &netlink.Addr{IPNet: &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}}
}

func ipNet(p netip.Prefix) *net.IPNet { return address(p).IPNet }
