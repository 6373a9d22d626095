package announce

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// listen opens a packet socket for one EtherType. It drops frames for other hosts, which include
// those of other VLANs, and all IPv6 packets but neighbor solicitations and advertisements.
func listen(device *net.Interface, protocol int) (*packet.Conn, error) {
	accept, drop := bpf.RetConstant{Val: 1 << 16}, bpf.RetConstant{}
	program := []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtType}, bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.PACKET_OTHERHOST, SkipFalse: 1}, drop,
	}
	if protocol == unix.ETH_P_IPV6 {
		program = append(program,
			bpf.LoadAbsolute{Off: 6, Size: 1}, bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.IPPROTO_ICMPV6, SkipTrue: 1}, drop,
			bpf.LoadAbsolute{Off: ipv6HeaderSize, Size: 1},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(ipv6.ICMPTypeNeighborSolicitation), SkipTrue: 2},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(ipv6.ICMPTypeNeighborAdvertisement), SkipTrue: 1}, drop)
	}
	filter, err := bpf.Assemble(append(program, accept))
	if err != nil {
		return nil, err
	}
	conn, err := packet.Listen(device, packet.Datagram, protocol, &packet.Config{Filter: filter})
	if err != nil {
		return nil, fmt.Errorf("open a packet socket on %s: %w", device.Name, err)
	}
	return conn, nil
}

// receive calls handle with each frame's payload and sender, until reading fails.
func receive(conn *packet.Conn, handle func(payload []byte, from net.HardwareAddr)) error {
	buffer := make([]byte, 1500)
	for {
		n, from, err := conn.ReadFrom(buffer)
		if errors.Is(err, unix.ENETDOWN) {
			continue // It is reported once, and the socket works again when the link is up.
		} else if err != nil {
			return err
		}
		handle(buffer[:n], from.(*packet.Addr).HardwareAddr)
	}
}

func transmit(conn *packet.Conn, f frame) error {
	if err := conn.SetWriteDeadline(time.Now().Add(time.Second)); err != nil {
		return err
	}
	_, err := conn.WriteTo(f.payload, &packet.Addr{HardwareAddr: f.to})
	return err
}
