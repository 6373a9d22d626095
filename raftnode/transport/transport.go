// Package transport carries raft messages, snapshots and small RPCs between the members of a
// cluster.
package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
)

// Config configures a Transport.
type Config struct {
	ID        uint64
	ClusterID uint64
	Addresses []string     // advertised to the other members; see SetPeer
	Listener  net.Listener // without TLS; Run closes it
	// ServerTLS and ClientTLS secure incoming and outgoing connections. For mutual TLS, ServerTLS
	// must verify client certificates. A nil ServerTLS means plain TCP, or a Listener that already
	// terminates TLS. With a nil ClientTLS, https addresses are verified by the system's CAs.
	ServerTLS, ClientTLS *tls.Config
	// RootCAs, if set, returns the CAs for each outgoing connection, in place of ClientTLS's.
	RootCAs func() *x509.CertPool
	// KeepaliveTimeout is how long a connection may be silent before it is replaced. It must exceed
	// the round-trip time. A value below DefaultKeepaliveTimeout must be the same on all members.
	KeepaliveTimeout time.Duration

	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Handler receives what other members send. Its methods are called concurrently.
type Handler interface {
	// Receive handles raft messages. It must not block.
	Receive(messages []*raftpb.Message)
	// ReceiveSnapshot handles a snapshot: the MsgSnap that offers it, and the data stream. It
	// returns nil once the snapshot is durable.
	ReceiveSnapshot(ctx context.Context, offer *raftpb.Message, r io.Reader) error
	// Answer serves another member's Call.
	Answer(from uint64, method string, payload []byte) ([]byte, error)
	// Disconnected reports that the connection to a member broke.
	Disconnected(peer uint64)
	// Removed reports that a peer rejected this member because it was removed from the cluster.
	Removed()
}

// Errors of Call and SendSnapshot that callers can test for.
var (
	// ErrUnreachable means that there is no connection to the member. It received nothing.
	ErrUnreachable = errors.New("member is not reachable")
	// ErrRefused means that the member rejected the handshake. The error text includes its reason.
	ErrRefused = errors.New("member refused the connection")
	// ErrBroken means that the connection broke during a call. The member may have served it.
	ErrBroken = errors.New("the connection broke")
)

var errStopped = fmt.Errorf("%w: the transport has stopped", ErrUnreachable)

const (
	dialTimeout  = 3 * time.Second
	helloTimeout = 5 * time.Second
	writeTimeout = 10 * time.Second // per frame; a member that accepts none for this long is disconnected
	minRetry     = 20 * time.Millisecond
	maxRetry     = 500 * time.Millisecond
	// maxConnections bounds incoming connections. A member needs three, and a few more while it
	// reconnects.
	maxConnections = 256
	maxCalls       = 64 // concurrent RPCs served for one member
	// maxStrangers bounds the number of peers up to which a member that connects without having
	// been registered by SetPeer is added as a peer.
	maxStrangers = 64
)

// Transport communicates with the other members of a cluster.
type Transport struct {
	cfg     Config
	metrics metrics
	log     *loglimit.Logger // for failures that repeat

	mu      sync.RWMutex // guards the rest
	peers   map[uint64]*peer
	removed map[uint64]bool
	conns   map[net.Conn]uint64 // open connections (below TLS) -> peer ID, or 0 if not yet known
	inbound map[uint64]net.Conn // the connection on which each member sends its messages
	handler Handler             // set while Run runs
	ctx     context.Context     // of Run
	group   *errgroup.Group     // of Run
}

// New validates the configuration. It starts no goroutines.
func New(cfg Config) (*Transport, error) {
	if cfg.ID == 0 || cfg.Listener == nil {
		return nil, errors.New("ID and Listener are needed")
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.KeepaliveTimeout <= 0 {
		cfg.KeepaliveTimeout = DefaultKeepaliveTimeout
	}
	return &Transport{
		cfg: cfg, peers: map[uint64]*peer{}, removed: map[uint64]bool{}, conns: map[net.Conn]uint64{}, inbound: map[uint64]net.Conn{},
		metrics: newMetrics(cfg.Registerer), log: loglimit.New(cfg.Logger),
	}, nil
}

// SetPeer registers a member or updates its addresses. An address is a URL whose scheme (http,
// https, unix or unixs) says how to connect. It may also be host:port, for a member that uses the
// same scheme as this one.
func (t *Transport) SetPeer(id uint64, addresses []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id == t.cfg.ID || t.removed[id] {
		return
	}
	if p, ok := t.peers[id]; ok {
		p.setAddresses(addresses)
		return
	}
	t.add(id).setAddresses(addresses)
}

// add registers a member. The caller holds mu.
func (t *Transport) add(id uint64) *peer {
	p := newPeer(t, id)
	t.peers[id] = p
	if t.group != nil {
		t.group.Go(func() error { p.run(t.ctx); return nil })
	}
	return p
}

// RemovePeer permanently closes the connections to a member. If it reconnects, it is told that it
// was removed.
func (t *Transport) RemovePeer(id uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.removed[id] = true
	if p, ok := t.peers[id]; ok {
		delete(t.peers, id)
		close(p.removed)
	}
	for conn, peer := range t.conns {
		if peer == id {
			conn.Close()
		}
	}
}

// Run accepts connections and sends queued messages until ctx is cancelled.
func (t *Transport) Run(ctx context.Context, h Handler) error {
	group, ctx := errgroup.WithContext(ctx)
	t.mu.Lock()
	t.handler, t.ctx, t.group = h, ctx, group
	for _, p := range t.peers {
		group.Go(func() error { p.run(ctx); return nil })
	}
	t.mu.Unlock()
	// This goroutine clears t.group before it exits, so that SetPeer never adds to a group whose
	// Wait has returned.
	group.Go(func() error {
		<-ctx.Done()
		t.mu.Lock()
		defer t.mu.Unlock()
		t.group = nil
		t.cfg.Listener.Close()
		for conn := range t.conns {
			conn.Close()
		}
		return nil
	})
	group.Go(func() error {
		for {
			conn, err := t.cfg.Listener.Accept()
			switch {
			case ctx.Err() != nil:
				if err == nil {
					conn.Close()
				}
				return nil
			case errors.Is(err, net.ErrClosed):
				return fmt.Errorf("accept members' connections: %w", err)
			case err != nil: // out of file descriptors, for instance
				t.log.Warn("", "transport: accepting a connection failed", "err", err)
				wait.For(ctx, maxRetry)
				continue
			}
			if !t.track(conn, 0) {
				t.log.Warn("", "transport: rejected connection: too many are open", "remote", conn.RemoteAddr().String())
				conn.Close()
				continue
			}
			group.Go(func() error { t.serve(ctx, conn); return nil })
		}
	})
	return group.Wait()
}

// Send queues messages and never blocks. It drops messages for unknown members and those that
// exceed a queue's bound.
func (t *Transport) Send(messages []*raftpb.Message) {
	if len(messages) == 0 {
		return
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, m := range messages {
		if p := t.peers[m.GetTo()]; p != nil {
			p.put(m)
		}
	}
}

// ConnectedFor returns how long the message connection to a member has been up without
// interruption, or 0 if it is down.
func (t *Transport) ConnectedFor(id uint64) time.Duration {
	t.mu.RLock()
	p := t.peers[id]
	t.mu.RUnlock()
	if p == nil {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.connected.IsZero() {
		return 0
	}
	return time.Since(p.connected)
}

// track registers an open connection. It returns false if the transport has stopped or an incoming
// connection exceeds maxConnections.
func (t *Transport) track(conn net.Conn, peer uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.group == nil || peer == 0 && len(t.conns) >= maxConnections {
		return false
	}
	t.conns[plain(conn)] = peer
	return true
}

// plain returns the connection below TLS. Closing that never blocks, whereas closing a tls.Conn may
// block on sending close_notify.
func plain(conn net.Conn) net.Conn {
	if c, ok := conn.(*tls.Conn); ok {
		return c.NetConn()
	}
	return conn
}

func (t *Transport) release(conn net.Conn) {
	conn = plain(conn)
	conn.Close()
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, conn)
}
