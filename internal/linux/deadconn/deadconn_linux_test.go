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

func newLink(t *testing.T) (l link) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // It has no socket filters.
	var err error
	l.listener, err = config.Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	l.client, err = Dialer{Timeout: 2 * time.Second}.DialContext(t.Context(), "tcp", l.listener.Addr().String())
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
	idle, unread, outage := newLink(t), newLink(t), newLink(t)
	go unread.client.Write(make([]byte, 32<<20)) // fills the peer's window
	dropPackets(t, outage.server)
	dropPackets(t, outage.listener)

	for _, sent := range []string{"", "a request"} {
		dropped := newLink(t)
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
