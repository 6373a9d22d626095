// Package switchboard is a connection multiplexer, like cmux: it lets an HTTP server and one other
// server share a port.
//
// etcd's client port serves gRPC beside /health and /metrics, and its peer port serves raft beside
// /members. A Board accepts connections, performs the TLS handshake, reads the client's first bytes
// and hands the connection to one of two listeners. In both protocols the client must speak first.
//
// A client may stay silent for any time before its first request, as connection pools do. Such
// connections are bounded in number, not in time. Every rejected connection is logged with its
// reason, at a limited rate.
package switchboard

import (
	"cmp"
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/linux/socket"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
)

// maxPending bounds the connections whose protocol is not known yet. A further one evicts the
// oldest, so that silent clients cannot lock others out.
const maxPending = 4096

var errEvicted = errors.New("the client sent no request, and too many newer connections are waiting")

// Config configures a Board.
type Config struct {
	Ports  []Port // at least one; Run closes them
	HTTP2  HTTP2Route
	Logger *slog.Logger
}

// Port is a listener without TLS, and the TLS configuration of its connections.
type Port struct {
	net.Listener
	TLS   *tls.Config // nil: connections are not encrypted
	Plain bool        // with TLS: also accept plaintext connections
}

// HTTP2Route selects which server gets HTTP/2 connections. Those for the HTTP server arrive without
// TLS state, so it must enable http.Protocols.UnencryptedHTTP2.
type HTTP2Route int

const (
	// HTTP2ToOther gives HTTP/2 to the other server. TLS clients that also offer HTTP/1.1 get that.
	HTTP2ToOther HTTP2Route = iota
	// HTTP2ToHTTP gives HTTP/2 to the HTTP server.
	HTTP2ToHTTP
	// HTTP2ByRequest gives the other server the connections of gRPC clients: all without TLS, and
	// those with TLS that offer only HTTP/2 and whose first request is a gRPC call.
	HTTP2ByRequest
)

// Board multiplexes one port, or several that serve the same protocols.
type Board struct {
	ports       []Port
	http2       HTTP2Route
	log         *loglimit.Logger
	http, other *listener

	mu         sync.Mutex // guards pending
	pending    list.List  // of context.CancelCauseFunc, oldest first
	maxPending int
}

// NewBoard returns a Board for the given ports. It starts no goroutines.
func NewBoard(cfg Config) *Board {
	addr := cfg.Ports[0].Addr()
	b := &Board{
		http2: cfg.HTTP2, http: newListener(addr, "HTTP"), other: newListener(addr, "gRPC"), maxPending: maxPending,
		log: loglimit.New(cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))),
	}
	for _, port := range cfg.Ports {
		if port.TLS != nil {
			port.TLS = withALPN(port.TLS, cfg.HTTP2)
		}
		b.ports = append(b.ports, port)
	}
	return b
}

// New is NewBoard for listeners that share one TLS configuration, which may be nil.
func New(listeners []net.Listener, config *tls.Config) *Board {
	var cfg Config
	for _, l := range listeners {
		cfg.Ports = append(cfg.Ports, Port{Listener: l, TLS: config})
	}
	return NewBoard(cfg)
}

// AcceptPlain sets Port.Plain for all ports. Call it before Run.
func (b *Board) AcceptPlain() {
	for i := range b.ports {
		b.ports[i].Plain = true
	}
}

// HTTP returns the listener for the HTTP server. If it is closed, HTTP clients are rejected.
func (b *Board) HTTP() net.Listener { return b.http }

// Other returns the listener for the other server. If it is closed, its clients are rejected.
func (b *Board) Other() net.Listener { return b.other }

// Run accepts connections until ctx is cancelled, then closes the ports and both listeners.
// Connections that were handed over stay with their servers.
func (b *Board) Run(ctx context.Context) error {
	var routing sync.WaitGroup
	defer routing.Wait()
	defer b.other.Close()
	defer b.http.Close()

	group, ctx := errgroup.WithContext(ctx)
	for _, port := range b.ports {
		group.Go(func() error { return b.accept(ctx, port, &routing) })
		group.Go(func() error { // Run waits for Close, because the port is free only after it returns
			<-ctx.Done()
			port.Close()
			return nil
		})
	}
	return group.Wait()
}

func (b *Board) accept(ctx context.Context, port Port, routing *sync.WaitGroup) error {
	for {
		conn, err := port.Accept()
		switch {
		case err == nil:
			ctx, release := b.admit(ctx)
			routing.Go(func() {
				defer release()
				b.dispatch(ctx, port, socket.Wrap(conn))
			})
		case ctx.Err() != nil:
			return nil
		case temporary(err): // usually out of file descriptors
			b.log.Warn("", "store: accepting a connection failed", "address", port.Addr().String(), "err", err)
			wait.For(ctx, 50*time.Millisecond)
		default:
			return err
		}
	}
}

// admit registers a pending connection. The context is cancelled if the connection is evicted.
func (b *Board) admit(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pending.Len() >= b.maxPending {
		b.pending.Remove(b.pending.Front()).(context.CancelCauseFunc)(errEvicted)
	}
	entry := b.pending.PushBack(cancel)
	return ctx, func() {
		cancel(nil)
		b.mu.Lock()
		defer b.mu.Unlock()
		b.pending.Remove(entry)
	}
}

// dispatch hands a connection to its server, or closes it.
func (b *Board) dispatch(ctx context.Context, port Port, raw net.Conn) {
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	conn, to, err := b.route(port, raw)
	if !stop() {
		err = context.Cause(ctx)
	}
	if err == nil {
		err = to.offer(ctx, conn)
	}
	if err == nil {
		return
	}
	raw.Close()
	if cause := context.Cause(ctx); cause == nil || errors.Is(cause, errEvicted) {
		b.logRejection(raw, err)
	}
}

func (b *Board) logRejection(conn net.Conn, err error) {
	// TCP health checks and port scanners connect and leave.
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return
	}
	remote, reason := conn.RemoteAddr().String(), err.Error()
	host, _, _ := net.SplitHostPort(remote)
	if op, ok := errors.AsType[*net.OpError](err); ok {
		reason = op.Err.Error() // without the client's port, which differs every time
	}
	b.log.Warn(host+" "+reason, "store: rejected connection", "address", conn.LocalAddr().String(), "remote", remote, "err", err)
}

func temporary(err error) bool {
	var e interface{ Temporary() bool }
	return errors.As(err, &e) && e.Temporary()
}
