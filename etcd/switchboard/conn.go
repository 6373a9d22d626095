package switchboard

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
)

// peekedConn is a connection whose first bytes were read ahead. Read returns them again.
type peekedConn struct {
	net.Conn
	peeked []byte
}

// Handshake returns the TLS state of a connection from a Board, or nil if it is not encrypted.
func Handshake(conn net.Conn) *tls.ConnectionState {
	if c, ok := conn.(*peekedConn); ok {
		if secured, ok := c.Conn.(*tls.Conn); ok {
			return new(secured.ConnectionState())
		}
	}
	return nil
}

// peek reads the first n bytes of the connection.
func (c *peekedConn) peek(n int) ([]byte, error) {
	c.peeked = make([]byte, n)
	_, err := io.ReadFull(c.Conn, c.peeked)
	return c.peeked, err
}

func (c *peekedConn) Read(p []byte) (int, error) {
	if len(c.peeked) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.peeked)
	if c.peeked = c.peeked[n:]; len(c.peeked) == 0 {
		c.peeked = nil // release the buffer
	}
	return n, nil
}

// NonBlocking returns the connection's non-blocking write function for package wire, if it has one.
// A TLS connection has none.
func (c *peekedConn) NonBlocking() func([]byte) int {
	if inner, ok := c.Conn.(interface{ NonBlocking() func([]byte) int }); ok {
		return inner.NonBlocking()
	}
	return nil
}

// listener is the net.Listener of one of the two servers.
type listener struct {
	addr     net.Addr
	protocol string // for error messages
	conns    chan net.Conn
	ctx      context.Context // cancelled by Close
	cancel   context.CancelFunc
}

func newListener(addr net.Addr, protocol string) *listener {
	ctx, cancel := context.WithCancel(context.Background())
	return &listener{addr: addr, protocol: protocol, conns: make(chan net.Conn), ctx: ctx, cancel: cancel}
}

// offer waits until the server accepts the connection.
func (l *listener) offer(ctx context.Context, conn net.Conn) error {
	select {
	case l.conns <- conn:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-l.ctx.Done():
		return fmt.Errorf("this port does not serve %s", l.protocol)
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.cancel()
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }
