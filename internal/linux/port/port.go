// Package port reserves TCP ports for servers that run in other processes.
package port

import (
	"fmt"
	"os"
	"syscall"
)

// Reserve returns a loopback address that the kernel assigns to nothing else until release is called,
// which must happen once. Any process that knows it can listen there, one at a time. Without a
// listener, connections are refused.
//
// The reservation is a bound socket that never listens. The kernel does not assign such a port as
// an ephemeral one, but lets a listener bind to it explicitly if both have SO_REUSEADDR, as Go's
// sockets do.
func Reserve() (address string, release func(), err error) {
	syscall.ForkLock.RLock() // a child that kept the socket would hold the port after its release
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return "", nil, os.NewSyscallError("socket", err)
	}
	if address, err = bind(fd); err != nil {
		syscall.Close(fd)
		return "", nil, err
	}
	return address, func() { syscall.Close(fd) }, nil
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
