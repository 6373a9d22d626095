// Package switchboard lets two servers share one port: clients that speak HTTP/1 go to one, all others to the other.
//
// etcd's client port answers gRPC beside /health and /metrics, and its peer port answers raft beside /members. A
// Board accepts the connections, does the TLS handshake, looks at the first bytes that the client sends and hands the
// connection on. Both protocols of a port must therefore begin with the client.
package switchboard

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// decisionTime is what a client has for the handshake and its first bytes.
	decisionTime = 10 * time.Second
	// maxUndecided bounds the connections that are in that state; more wait in the kernel's queue.
	maxUndecided = 512
)

// Board is one shared port, or several that serve the same.
type Board struct {
	listeners []net.Listener
	tls       *tls.Config
	mixed     bool
	http      *line
	other     *line
}

// New takes over plain listeners, at least one. With a TLS configuration every connection is encrypted; clients that offer
// HTTP/1.1 among others (curl, browsers, Go's http.Client) get that, since HTTP/2 means gRPC here.
func New(listeners []net.Listener, config *tls.Config) *Board {
	if config != nil {
		config = config.Clone()
		config.NextProtos = []string{"http/1.1", "h2"}
	}
	addr := listeners[0].Addr()
	return &Board{listeners: listeners, tls: config, http: newLine(addr), other: newLine(addr)}
}

// AcceptPlain makes a Board with a TLS configuration take connections without TLS, too. Call it before Run.
func (b *Board) AcceptPlain() { b.mixed = true }

// HTTP is the listener for an HTTP/1 server.
func (b *Board) HTTP() net.Listener { return b.http }

// Other is the listener for the other server.
func (b *Board) Other() net.Listener { return b.other }

// Run accepts connections until ctx ends, then closes the ports and both listeners. Connections that were handed on stay with their servers.
func (b *Board) Run(ctx context.Context) error {
	var undecided errgroup.Group
	undecided.SetLimit(maxUndecided)
	defer undecided.Wait()
	defer b.other.Close()
	defer b.http.Close()

	group, ctx := errgroup.WithContext(ctx)
	for _, l := range b.listeners {
		group.Go(func() error { return b.accept(ctx, l, &undecided) })
		group.Go(func() error { // Accept fails as soon as Close has begun; the port is free when it has ended
			<-ctx.Done()
			l.Close()
			return nil
		})
	}
	return group.Wait()
}

func (b *Board) accept(ctx context.Context, l net.Listener, undecided *errgroup.Group) error {
	for {
		conn, err := l.Accept()
		switch {
		case err == nil:
			undecided.Go(func() error {
				b.connect(ctx, conn)
				return nil
			})
		case ctx.Err() != nil:
			return nil
		case temporary(err): // out of file descriptors, mostly: others will be closed soon
			wait.For(ctx, 50*time.Millisecond)
		default:
			return err
		}
	}
}

// connect hands one connection on, or closes it if the client does not say in time what it wants.
func (b *Board) connect(ctx context.Context, conn net.Conn) {
	plain := conn // conn changes below, while the function may run
	stop := context.AfterFunc(ctx, func() { plain.SetDeadline(time.Unix(1, 0)) })
	conn.SetDeadline(time.Now().Add(decisionTime))
	conn, first, err := b.meet(ctx, conn)
	if err != nil || !stop() {
		stop()
		conn.Close()
		return
	}
	conn.SetDeadline(time.Time{})
	to := b.other
	switch string(first) {
	case "GET ", "HEAD", "POST", "PUT ", "DELE", "OPTI", "PATC":
		to = b.http
	}
	to.offer(&begun{Conn: conn, first: first})
}

// tlsHandshake is the first byte that a client with TLS sends. No text begins with it.
const tlsHandshake = 0x16

// meet does the TLS handshake, if there is one, and reads the first bytes that the client then sends. The connection is to be closed also
// after an error.
func (b *Board) meet(ctx context.Context, conn net.Conn) (net.Conn, []byte, error) {
	encrypted := b.tls != nil
	if b.mixed {
		first := make([]byte, 1)
		if _, err := io.ReadFull(conn, first); err != nil {
			return conn, nil, err
		}
		encrypted = first[0] == tlsHandshake
		conn = &begun{Conn: conn, first: first}
	}
	if encrypted {
		secured := tls.Server(conn, b.tls)
		if err := secured.HandshakeContext(ctx); err != nil {
			return conn, nil, err
		}
		conn = secured
	}
	first := make([]byte, 4)
	_, err := io.ReadFull(conn, first)
	return conn, first, err
}

// begun is a connection of which the first bytes were read already.
type begun struct {
	net.Conn
	first []byte
}

// Handshake returns what the TLS handshake of a connection that a Board handed on has shown, or nil if it is not encrypted.
func Handshake(conn net.Conn) *tls.ConnectionState {
	if c, ok := conn.(*begun); ok {
		if secured, ok := c.Conn.(*tls.Conn); ok {
			return new(secured.ConnectionState())
		}
	}
	return nil
}

func (c *begun) Read(p []byte) (int, error) {
	if len(c.first) > 0 {
		n := copy(p, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	return c.Conn.Read(p)
}

// NonBlocking is that of package wire, if the connection has one. One with TLS has none.
func (c *begun) NonBlocking() func([]byte) int {
	if inner, ok := c.Conn.(interface{ NonBlocking() func([]byte) int }); ok {
		return inner.NonBlocking()
	}
	return nil
}

// line is the listener of one of the two servers.
type line struct {
	addr   net.Addr
	conns  chan net.Conn
	ctx    context.Context // ends with Close
	cancel context.CancelFunc
}

func newLine(addr net.Addr) *line {
	ctx, cancel := context.WithCancel(context.Background())
	return &line{addr: addr, conns: make(chan net.Conn), ctx: ctx, cancel: cancel}
}

func (l *line) offer(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.ctx.Done():
		conn.Close()
	}
}

func (l *line) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *line) Close() error {
	l.cancel()
	return nil
}

func (l *line) Addr() net.Addr { return l.addr }

func temporary(err error) bool {
	var e interface{ Temporary() bool }
	return errors.As(err, &e) && e.Temporary()
}
