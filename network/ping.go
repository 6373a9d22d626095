package network

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

const echoHeaders = ipv4.HeaderLen + 8

// ping sends each address a small echo request and one of the given size, which may not be fragmented.
// It returns the size of the largest reply from each within probeTimeout.
func ping(source netip.Addr, sizes map[netip.Addr]int) (map[netip.Addr]int, error) {
	conn, err := net.ListenIP("ip4:icmp", &net.IPAddr{IP: source.AsSlice()})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	// This mode also ignores a path MTU that the kernel has learned.
	controlErr := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
	})
	if err := errors.Join(controlErr, err, conn.SetReadBuffer(1<<20), conn.SetDeadline(time.Now().Add(probeTimeout))); err != nil {
		return nil, err
	}
	id := rand.N(1 << 16)
	for address, full := range sizes {
		for _, size := range []int{smallPacket, full} {
			request, err := (&icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: id, Data: make([]byte, size-echoHeaders)}}).Marshal(nil)
			if err != nil {
				return nil, err
			}
			_, _ = conn.WriteToIP(request, &net.IPAddr{IP: address.AsSlice()}) // What cannot be sent gets no reply.
		}
	}

	largest, buffer := map[netip.Addr]int{}, make([]byte, 1<<16)
	for complete := 0; complete < len(sizes); {
		n, from, err := conn.ReadFromIP(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		} else if err != nil {
			return nil, err
		}
		m, err := icmp.ParseMessage(unix.IPPROTO_ICMP, buffer[:n])
		if err != nil || m.Type != ipv4.ICMPTypeEchoReply || m.Body.(*icmp.Echo).ID != id {
			continue
		}
		if a, size := addrOf(from.IP), n+ipv4.HeaderLen; size > largest[a] && size <= sizes[a] {
			if largest[a] = size; size == sizes[a] {
				complete++
			}
		}
	}
	return largest, nil
}
