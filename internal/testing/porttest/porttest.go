// Package porttest reserves ports for a test, also while nothing listens on them.
//
// A port that was found free and then closed can be taken by any process: packages are tested in
// parallel, and every loopback connection uses a port too. A member that a test restarts could
// otherwise find its port in use.
package porttest

import (
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"
)

// Reserve returns a loopback address that belongs to the test until it ends. Any process that knows
// it can listen there, one at a time. Without a listener, connections are refused.
//
// The reservation is a bound socket that never listens. The kernel does not assign such a port as
// an ephemeral one, but lets a listener bind to it explicitly if both have SO_REUSEADDR, as Go's
// sockets do.
func Reserve(t testing.TB) string {
	t.Helper()
	fd, address, err := hold()
	if err != nil {
		t.Fatalf("reserve a port: %v", err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	return address
}

func hold() (fd int, address string, err error) {
	syscall.ForkLock.RLock() // a child that kept the socket would hold the port for longer than the test
	fd, err = syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return 0, "", os.NewSyscallError("socket", err)
	}
	address, err = bind(fd)
	if err != nil {
		syscall.Close(fd)
	}
	return fd, address, err
}

// bind takes any free port.
func bind(fd int) (address string, err error) {
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return "", os.NewSyscallError("setsockopt", err)
	}
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return "", os.NewSyscallError("bind", err)
	}
	bound, err := syscall.Getsockname(fd)
	if err != nil {
		return "", os.NewSyscallError("getsockname", err)
	}
	return fmt.Sprintf("127.0.0.1:%d", bound.(*syscall.SockaddrInet4).Port), nil
}

// Listen reserves a port and listens on it. After the listener is closed, ListenAt opens another.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	return ListenAt(t, Reserve(t))
}

// ListenAt listens on an address that the test has reserved.
func ListenAt(t testing.TB, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	return l
}
