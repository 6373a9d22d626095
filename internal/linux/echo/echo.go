// Package echo builds and recognizes the ICMP echo messages with which a path's MTU is probed, in
// either IP family. Sizes are those of whole IP packets.
package echo

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

const icmpHeader = 8

// Family is ICMP for one IP version.
type Family struct {
	Network string // for package net

	header        int
	request       icmp.Type
	reply         byte
	level, option int // of the socket option for path MTU discovery
}

// For returns the family of an address.
func For(a netip.Addr) Family {
	if a.Is6() {
		return Family{"ip6:ipv6-icmp", ipv6.HeaderLen, ipv6.ICMPTypeEchoRequest, byte(ipv6.ICMPTypeEchoReply), unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER}
	}
	return Family{"ip4:icmp", ipv4.HeaderLen, ipv4.ICMPTypeEcho, byte(ipv4.ICMPTypeEchoReply), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER}
}

// ForbidFragments makes conn send whole packets only, and ignore a path MTU that the kernel has
// learned.
func (f Family) ForbidFragments(conn *net.IPConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), f.level, f.option, unix.IP_PMTUDISC_PROBE) // IPv6 has the same value.
	})
	return errors.Join(controlErr, err)
}

// Request returns an echo request. The kernel adds the checksum of IPv6.
func (f Family) Request(id uint16, size int) []byte {
	body := &icmp.Echo{ID: int(id), Data: make([]byte, max(0, size-f.header-icmpHeader))}
	request, _ := (&icmp.Message{Type: f.request, Body: body}).Marshal(nil) // It fails only for an unknown type.
	return request
}

// ReplySize returns the size of an echo reply with that id, and 0 for any other message.
func (f Family) ReplySize(message []byte, id uint16) int {
	if len(message) < icmpHeader || message[0] != f.reply || binary.BigEndian.Uint16(message[4:]) != id {
		return 0
	}
	return f.header + len(message)
}
