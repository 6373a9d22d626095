// Package socket makes small messages on TCP connections cheaper, by sparing wake-ups of threads.
//
// Go announces every read and write to its scheduler, in case the call blocks. In a process that is
// often idle, that wakes the monitor thread, which may hand the processor to yet another one. Calls on
// a non-blocking socket need none of it.
package socket

import (
	"io"
	"net"
	"sync"
	"syscall"
)

// maxBytes bounds one call, during which the goroutine cannot be preempted.
const maxBytes = 256 << 10

// Conn is a TCP connection.
type Conn struct {
	net.Conn
	raw     syscall.RawConn
	in, out call
}

// call holds the arguments and results of a system call, so that its closure is allocated once.
type call struct {
	mu  sync.Mutex
	p   []byte
	n   int
	err error
	run func(fd uintptr) (done bool)
}

// Wrap returns a *Conn for a TCP connection, and any other one as it is.
func Wrap(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}
	c := &Conn{Conn: conn, raw: raw}
	c.in.run = func(fd uintptr) bool {
		c.in.n, c.in.err = read(fd, c.in.p)
		return c.in.err != syscall.EAGAIN
	}
	c.out.run = func(fd uintptr) bool {
		c.out.n, c.out.err = write(fd, c.out.p)
		return true
	}
	return c
}

func (c *Conn) Read(p []byte) (int, error) {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.in.p = p[:min(len(p), maxBytes)]
	err := c.raw.Read(c.in.run)
	c.in.p = nil
	switch {
	case err != nil:
		return 0, err
	case c.in.err == syscall.EINTR:
		return c.Conn.Read(p)
	case c.in.err != nil:
		return 0, &net.OpError{Op: "read", Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: c.in.err}
	case c.in.n == 0 && len(p) > 0:
		return 0, io.EOF
	}
	return c.in.n, nil
}

func (c *Conn) Write(p []byte) (int, error) {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	n := c.tryWrite(p)
	if n == len(p) {
		return n, nil
	}
	rest, err := c.Conn.Write(p[n:])
	return n + rest, err
}

// tryWrite leaves errors to the ordinary write that follows a short one.
func (c *Conn) tryWrite(p []byte) int {
	c.out.p, c.out.n = p[:min(len(p), maxBytes)], 0
	_ = c.raw.Write(c.out.run)
	c.out.p = nil
	return max(c.out.n, 0)
}

// NonBlocking returns a function that writes what the socket takes at once, and returns how much.
func (c *Conn) NonBlocking() func([]byte) int {
	return func(p []byte) int {
		if !c.out.mu.TryLock() {
			return 0
		}
		defer c.out.mu.Unlock()
		return c.tryWrite(p)
	}
}
