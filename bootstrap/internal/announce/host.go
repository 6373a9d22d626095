package announce

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/mdlayher/ndp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// addressLifetime is how long the kernel keeps an assigned address that is not renewed. It bounds
// the time for which the host of a killed process goes on answering.
const addressLifetime = 3 * time.Second

// subnet is an address of this host with its prefix length, on an Ethernet interface that is up.
type subnet struct {
	netip.Prefix
	device net.Interface
}

// subnets lists those that an address can float on. Xebec's own bridge and tunnels have none.
func subnets() ([]subnet, error) {
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	for i := 0; i < 10 && errors.Is(err, netlink.ErrDumpInterrupted); i++ {
		addresses, err = netlink.AddrList(nil, netlink.FAMILY_ALL)
	}
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}
	var list []subnet
	for _, entry := range addresses {
		a, _ := netip.AddrFromSlice(entry.IP)
		bits, _ := entry.Mask.Size()
		p := netip.PrefixFrom(a.Unmap(), bits)
		if !p.Addr().IsGlobalUnicast() || p.IsSingleIP() {
			continue
		}
		link, err := netlink.LinkByIndex(entry.LinkIndex)
		if _, gone := errors.AsType[netlink.LinkNotFoundError](err); gone {
			continue
		} else if err != nil {
			return nil, fmt.Errorf("get the interface of %s: %w", p, err)
		}
		if l := link.Attrs(); l.RawFlags&unix.IFF_RUNNING != 0 && l.EncapType == "ether" && !strings.HasPrefix(l.Name, "xebec-") {
			list = append(list, subnet{p, net.Interface{Index: l.Index, Name: l.Name, MTU: l.MTU, HardwareAddr: l.HardwareAddr}})
		}
	}
	return list, nil
}

// ErrNoSubnet means that this host cannot announce an address, though hosts elsewhere may.
var ErrNoSubnet = errors.New("no Ethernet interface of this host is up and in its subnet")

// deviceFor returns the interface on which an address can be announced.
func deviceFor(subnets []subnet, a netip.Addr) (net.Interface, error) {
	var best subnet
	for _, s := range subnets {
		if s.Addr() == a {
			return net.Interface{}, fmt.Errorf("it is this host's own address on %s", s.device.Name)
		}
		if s.Contains(a) && s.Bits() > best.Bits() {
			best = s
		}
	}
	switch {
	case !best.IsValid():
		return net.Interface{}, ErrNoSubnet
	case a == best.Masked().Addr() || a.Is4() && !best.Contains(a.Next()):
		return net.Interface{}, fmt.Errorf("it is the network or broadcast address of %s", best.Masked())
	}
	return best.device, nil
}

// placement is an address on an interface.
type placement struct {
	address netip.Addr
	device  int // its index
}

// netlinkAddress has a full-length prefix and is deprecated from the start, so that the host never
// chooses it as the source of its own connections.
func (p placement) netlinkAddress() (netlink.Link, *netlink.Addr) {
	bits := p.address.BitLen()
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: p.device}}, &netlink.Addr{
		IPNet: &net.IPNet{IP: p.address.AsSlice(), Mask: net.CIDRMask(bits, bits)},
		Flags: unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE, ValidLft: int(addressLifetime.Seconds()),
	}
}

// assign adds the address to the interface, or renews its lifetime.
func (p placement) assign() error {
	if err := netlink.AddrReplace(p.netlinkAddress()); err != nil {
		return fmt.Errorf("assign %s: %w", p.address, err)
	}
	return nil
}

func (p placement) unassign() error {
	if err := netlink.AddrDel(p.netlinkAddress()); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("remove %s: %w", p.address, err)
	}
	return nil
}

// joinGroup makes the switch and the network card pass on the solicitations for an IPv6 address,
// until the result is closed. Each group has its own socket, since one has room for few.
func (p placement) joinGroup() (io.Closer, error) {
	group, err := ndp.SolicitedNodeMulticast(p.address)
	if err != nil {
		return nil, err
	}
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("join %s: %w", group, err)
	}
	request := &unix.IPv6Mreq{Multiaddr: group.As16(), Interface: uint32(p.device)}
	if err := unix.SetsockoptIPv6Mreq(fd, unix.IPPROTO_IPV6, unix.IPV6_JOIN_GROUP, request); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("join %s: %w", group, err)
	}
	return os.NewFile(uintptr(fd), group.String()), nil
}
