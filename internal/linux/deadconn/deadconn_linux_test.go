package deadconn

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// link is a monitored connection on loopback.
type link struct {
	listener       net.Listener
	client, server net.Conn
}

func newLink(t *testing.T, maxOutage time.Duration) (l link) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // It has no socket filters.
	var err error
	l.listener, err = config.Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	l.client, err = Dialer{Timeout: 2 * time.Second, MaxOutage: maxOutage}.DialContext(t.Context(), "tcp", l.listener.Addr().String())
	check(t, err)
	l.server, err = l.listener.Accept()
	check(t, err)
	t.Cleanup(func() { _ = errors.Join(l.client.Close(), l.server.Close(), l.listener.Close()) })
	return l
}

// dropPackets makes the kernel discard all packets for a socket.
func dropPackets(t *testing.T, socket any) {
	raw, err := socket.(syscall.Conn).SyscallConn()
	check(t, err)
	none := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	check(t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &none)
	}))
	if errors.Is(err, unix.EPERM) {
		t.Skip("this kernel needs privileges for socket filters")
	}
	check(t, err)
}

func TestOnlyDroppedConnectionsAreClosed(t *testing.T) {
	t.Parallel()
	idle, unread, outage := newLink(t, 0), newLink(t, 0), newLink(t, 0)
	go unread.client.Write(make([]byte, 32<<20)) // fills the peer's window
	dropPackets(t, outage.server)
	dropPackets(t, outage.listener)

	for _, sent := range []string{"", "a request"} {
		dropped := newLink(t, 0)
		dropPackets(t, dropped.server)
		_, err := dropped.client.Write([]byte(sent))
		check(t, errors.Join(err, dropped.client.SetReadDeadline(time.Now().Add(time.Minute))))
		if _, err := dropped.client.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("a dropped connection, after sending %q: %v", sent, err)
		}
	}
	for name, l := range map[string]link{"is idle": idle, "does not read": unread, "is unreachable": outage} {
		if err := l.client.SetDeadline(time.Time{}); err != nil { // fails only if it is closed
			t.Errorf("the peer %s: %v", name, err)
		}
	}
}

func TestRequestToADeadHostEnds(t *testing.T) {
	t.Parallel()
	unread, outage := newLink(t, time.Second), newLink(t, 3*time.Second)
	go unread.client.Write(make([]byte, 32<<20))
	dropPackets(t, outage.server)
	dropPackets(t, outage.listener)
	_, err := outage.client.Write([]byte("a request"))
	check(t, errors.Join(err, outage.client.SetReadDeadline(time.Now().Add(time.Minute))))
	if _, err := outage.client.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the host is dead: %v", err)
	}
	if err := unread.client.SetDeadline(time.Time{}); err != nil {
		t.Errorf("the peer does not read: %v", err)
	}
}
