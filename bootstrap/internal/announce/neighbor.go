package announce

import (
	"encoding/binary"
	"net"
	"net/netip"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"golang.org/x/sys/unix"
)

// This file builds and reads ARP and NDP packets. NDP goes through a packet socket too, because the
// kernel gives an ICMPv6 socket no solicitation that is sent to an address it does not have.

var (
	broadcast = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	allNodes  = netip.IPv6LinkLocalAllNodes()
)

const ipv6HeaderSize = 40

// frame is an Ethernet frame to send.
type frame struct {
	to        net.HardwareAddr
	etherType int
	payload   []byte
}

// neighborPacket is a question about an address, or an answer.
type neighborPacket struct {
	question bool
	address  netip.Addr
	asker    netip.Addr // unspecified in a probe
}

func parseARP(b []byte) (neighborPacket, bool) {
	var p arp.Packet
	if p.UnmarshalBinary(b) != nil || !p.SenderIP.Is4() {
		return neighborPacket{}, false
	}
	if p.Operation == arp.OperationRequest && p.SenderIP != p.TargetIP { // else it is gratuitous
		return neighborPacket{question: true, address: p.TargetIP, asker: p.SenderIP}, true
	}
	return neighborPacket{address: p.SenderIP}, true
}

func parseNDP(b []byte) (neighborPacket, bool) {
	// A lower hop limit means that a router has forwarded the packet (RFC 4861, 7.1.1).
	if len(b) < ipv6HeaderSize || b[6] != unix.IPPROTO_ICMPV6 || b[7] != ndp.HopLimit {
		return neighborPacket{}, false
	}
	end := ipv6HeaderSize + int(binary.BigEndian.Uint16(b[4:]))
	// Only the fixed part is parsed: the sender's MAC address is that of the frame.
	const fixedSize = 24
	if end > len(b) || end < ipv6HeaderSize+fixedSize {
		return neighborPacket{}, false
	}
	m, _ := ndp.ParseMessage(b[ipv6HeaderSize:][:fixedSize])
	switch m := m.(type) {
	case *ndp.NeighborSolicitation:
		return neighborPacket{question: true, address: m.TargetAddress, asker: netip.AddrFrom16([16]byte(b[8:]))}, true
	case *ndp.NeighborAdvertisement:
		return neighborPacket{address: m.TargetAddress}, true
	}
	return neighborPacket{}, false
}

// answer returns the response of the host with the MAC address own to a question.
func answer(q neighborPacket, from, own net.HardwareAddr) (frame, error) {
	switch {
	case q.address.Is4():
		return arpFrame(arp.OperationReply, own, q.address, from, q.asker)
	case q.asker.IsUnspecified():
		return announcement(q.address, own)
	}
	return ndpFrame(advertisement(q.address, own, true), q.address, q.asker, from)
}

// announcement tells all neighbors that an address is at own now.
func announcement(a netip.Addr, own net.HardwareAddr) (frame, error) {
	if a.Is4() {
		return arpFrame(arp.OperationRequest, own, a, broadcast, a)
	}
	return ndpFrame(advertisement(a, own, false), a, allNodes, multicastMAC(allNodes))
}

// probe asks whether a host has an address, and changes no neighbor's cache (RFC 5227, RFC 4862).
func probe(a netip.Addr, own net.HardwareAddr) (frame, error) {
	if a.Is4() {
		return arpFrame(arp.OperationRequest, own, netip.IPv4Unspecified(), broadcast, a)
	}
	group, err := ndp.SolicitedNodeMulticast(a)
	if err != nil {
		return frame{}, err
	}
	return ndpFrame(&ndp.NeighborSolicitation{TargetAddress: a}, netip.IPv6Unspecified(), group, multicastMAC(group))
}

func arpFrame(op arp.Operation, own net.HardwareAddr, sender netip.Addr, to net.HardwareAddr, target netip.Addr) (frame, error) {
	p, err := arp.NewPacket(op, own, sender, to, target)
	if err != nil {
		return frame{}, err
	}
	b, err := p.MarshalBinary()
	return frame{to, unix.ETH_P_ARP, b}, err
}

func advertisement(a netip.Addr, own net.HardwareAddr, solicited bool) ndp.Message {
	return &ndp.NeighborAdvertisement{
		TargetAddress: a, Solicited: solicited, Override: true,
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: own}},
	}
}

func ndpFrame(m ndp.Message, source, destination netip.Addr, to net.HardwareAddr) (frame, error) {
	body, err := ndp.MarshalMessageChecksum(m, source, destination)
	b := binary.BigEndian.AppendUint16([]byte{6 << 4, 0, 0, 0}, uint16(len(body)))
	b = append(b, unix.IPPROTO_ICMPV6, ndp.HopLimit)
	b = append(append(b, source.AsSlice()...), destination.AsSlice()...)
	return frame{to, unix.ETH_P_IPV6, append(b, body...)}, err
}

func multicastMAC(group netip.Addr) net.HardwareAddr {
	return append(net.HardwareAddr{0x33, 0x33}, group.AsSlice()[12:]...)
}
