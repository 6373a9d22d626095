// Package deadconn dials TCP connections that close themselves when the network silently drops
// their packets while new connections work, as after a firewall or NAT has lost its state.
//
// A connection is suspect when the kernel has repeated a segment or a keep-alive probe without an
// acknowledgement. It is closed if a new connection to the same address then succeeds and the old
// one still gets no acknowledgement. On a LAN that takes 3 to 5 seconds.
//
// A TCP_USER_TIMEOUT or an HTTP/2 ping of that length would also end connections over a slow link,
// during an outage, or to a peer that is too busy to read. This package leaves those open, except
// that an outage may last only [Dialer.MaxOutage]. When a long outage ends, it may close a connection
// whose next retransmission is still far off.
package deadconn

import (
	"cmp"
	"context"
	"net"
	"time"
)

const (
	// interval is the time between two keep-alive probes, and between two checks.
	interval = time.Second
	// maxProbes is the number of unanswered probes after which the kernel ends a connection.
	maxProbes = 120
	// suspectAfter is the number of unanswered segments that makes a connection suspect.
	suspectAfter = 2
	// A suspect connection has grace plus graceRoundTrips to get an acknowledgement.
	grace, graceRoundTrips = 2 * time.Second, 4
)

// Dialer dials monitored connections. On systems other than Linux they only have keep-alives.
type Dialer struct {
	Timeout time.Duration // of each dial
	// MaxOutage closes a suspect connection even if no new one succeeds. The default and maximum is two
	// minutes. The kernel sends no keep-alives while data is unacknowledged, and would take 15 minutes.
	MaxOutage time.Duration
}

// DialContext is like that of net.Dialer. It starts a goroutine that ends soon after the connection
// is closed.
func (d Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: d.Timeout, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: interval, Interval: interval, Count: maxProbes}}
	conn, err := dialer.DialContext(ctx, network, address)
	if tcp, ok := conn.(*net.TCPConn); ok {
		go monitor(tcp, dialer, cmp.Or(d.MaxOutage, maxProbes*interval))
	}
	return conn, err
}

func monitor(conn *net.TCPConn, dialer *net.Dialer, maxOutage time.Duration) {
	for {
		// All monitors of a process share one wake-up.
		time.Sleep(time.Until(time.Now().Truncate(interval).Add(interval)))
		s, err := silenceOf(conn)
		if err != nil {
			return
		}
		if s.unanswered >= suspectAfter && (s.length >= maxOutage || dead(conn, dialer)) {
			_ = conn.SetLinger(0) // The caller will retry, so queued data must not arrive later.
			conn.Close()
			return
		}
	}
}

// dead reports whether conn stays silent although its peer accepts a new connection.
func dead(conn *net.TCPConn, dialer *net.Dialer) bool {
	began := time.Now()
	probe, err := dialer.Dial("tcp", conn.RemoteAddr().String())
	if err != nil {
		return false
	}
	probe.Close()
	time.Sleep(grace + graceRoundTrips*time.Since(began))
	s, err := silenceOf(conn)
	return err == nil && s.unanswered >= suspectAfter && s.length >= time.Since(began)
}

// silence describes the time since a connection's last acknowledgement.
type silence struct {
	length     time.Duration
	unanswered int // retransmissions and probes
}
