// Package beacon lets a master that has moved be found by the hosts on its link that have moved too.
// It broadcasts with [Send], and they read the senders' addresses from a [Listener].
//
// A beacon is only a hint: anyone on the link can send one. The listener must verify the server at
// that address by TLS. Beacons do not cross routers.
package beacon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/xebec-io/xebec/internal/linux/uplink"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
)

const (
	// Port is the UDP port of beacons.
	Port = hostport.API
	// Interval is the time between two beacons, and the duration of [Listener.Heard].
	Interval = 2 * time.Second

	message = "xebec master\n"
	// These bound the work and the result of one call of Heard.
	maxReads, maxSenders = 10_000, 16
)

// Send broadcasts one beacon from an address of this host.
func Send(from netip.Addr) error {
	to := netip.AddrFrom4([4]byte{255, 255, 255, 255}) // Linux sends it on the interface of the source.
	if from.Is6() {
		link, err := uplink.Find(from)
		if err != nil {
			return err
		}
		to = netip.IPv6LinkLocalAllNodes().WithZone(strconv.Itoa(link.Attrs().Index))
	}
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0)))
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.WriteToUDPAddrPort([]byte(message), netip.AddrPortFrom(to, Port))
	return err
}

// Listener receives beacons. A host's master and its node can each have one.
type Listener struct{ conn *net.UDPConn }

// Listen opens the port.
func Listen(ctx context.Context) (*Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		failed := raw.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) })
		return errors.Join(failed, err)
	}}
	conn, err := config.ListenPacket(ctx, "udp", ":"+strconv.Itoa(Port))
	if err != nil {
		return nil, fmt.Errorf("listen for masters that have moved: %w", err)
	}
	return &Listener{conn.(*net.UDPConn)}, nil
}

// Close closes the port.
func (l *Listener) Close() error { return l.conn.Close() }

// Heard waits for Interval or until ctx ends, and returns the API addresses (host:port) of the senders.
func (l *Listener) Heard(ctx context.Context) (masters []string) {
	end := time.Now().Add(Interval)
	_ = l.conn.SetReadDeadline(end) // fails only after Close, and so does the read
	defer context.AfterFunc(ctx, func() { _ = l.conn.SetReadDeadline(time.Now()) })()
	packet := make([]byte, len(message)+1)
	for range maxReads {
		n, from, err := l.conn.ReadFromUDPAddrPort(packet)
		if err != nil {
			break
		}
		master := netip.AddrPortFrom(from.Addr().Unmap(), hostport.API).String()
		if string(packet[:n]) == message && len(masters) < maxSenders && !slices.Contains(masters, master) {
			masters = append(masters, master)
		}
	}
	wait.For(ctx, time.Until(end))
	return masters
}
