package announce

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Check returns why this host cannot announce an address, or nil if it can.
func Check(a netip.Addr) error {
	_, err := findDevice(a)
	return err
}

func findDevice(a netip.Addr) (net.Interface, error) {
	list, err := subnets()
	if err != nil {
		return net.Interface{}, err
	}
	return deviceFor(list, a)
}

// Probe asks the link for an address during about a second. It returns the MAC address of a host that
// answers, or nil.
func Probe(ctx context.Context, a netip.Addr) (owner net.HardwareAddr, err error) {
	const probes, interval = 3, 300 * time.Millisecond
	device, err := findDevice(a)
	if err != nil {
		return nil, err
	}
	question, err := probe(a, device.HardwareAddr)
	if err != nil {
		return nil, err
	}
	conn, err := listen(&device, question.etherType)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	parse := parseNDP
	if question.etherType == unix.ETH_P_ARP {
		parse = parseARP
	}
	for i := 0; i < probes && owner == nil && ctx.Err() == nil; i++ {
		if err := errors.Join(transmit(conn, question), conn.SetReadDeadline(time.Now().Add(interval))); err != nil {
			return nil, err
		}
		err := receive(conn, func(b []byte, from net.HardwareAddr) {
			if p, ok := parse(b); ok && !p.question && p.address == a {
				owner = from
			}
		})
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, err
		}
	}
	return owner, ctx.Err()
}
