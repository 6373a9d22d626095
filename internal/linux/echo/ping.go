package echo

import (
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"time"
)

// Small is the size of a request that fits every path.
const Small = 64

// Ping sends each address a small echo request and one of the given size, which may not be
// fragmented. It returns the size of the largest reply from each within the timeout.
func Ping(source netip.Addr, sizes map[netip.Addr]int, timeout time.Duration) (map[netip.Addr]int, error) {
	family := For(source)
	conn, err := net.ListenIP(family.Network, &net.IPAddr{IP: source.AsSlice()})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := errors.Join(family.ForbidFragments(conn), conn.SetReadBuffer(1<<20), conn.SetDeadline(time.Now().Add(timeout))); err != nil {
		return nil, err
	}
	id := uint16(rand.Uint32())
	for address, full := range sizes {
		for _, size := range []int{Small, full} {
			_, _ = conn.WriteToIP(family.Request(id, size), &net.IPAddr{IP: address.AsSlice()}) // What cannot be sent gets no reply.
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
		a, _ := netip.AddrFromSlice(from.IP)
		if a, size := a.Unmap(), family.ReplySize(buffer[:n], id); size > largest[a] && size <= sizes[a] {
			if largest[a] = size; size == sizes[a] {
				complete++
			}
		}
	}
	return largest, nil
}
