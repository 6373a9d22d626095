// Package balancer is a client-side TCP load balancer for the API servers, so that a cluster needs
// no external one. Every node runs one on its loopback address, and so does the host where kubectl
// is used.
//
// It balances connections, not requests. TLS is passed through, so clients see the master's own
// certificate. When a master fails its health checks, its connections are closed immediately, so
// that clients reconnect to another master instead of waiting on a hung host. If all masters fail
// them, as under overload or without a quorum, those that still accept connections keep their
// clients: reconnecting would only add handshakes and lists to their load.
//
// A connection that the network silently drops is closed even if its master is healthy.
package balancer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/xebec-io/xebec/internal/linux/deadconn"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	dialTimeout = 2 * time.Second
	// maxConnections limits concurrent connections. Further ones are closed immediately.
	maxConnections = 10_000
)

// Config is what a Balancer needs.
type Config struct {
	Listener net.Listener // closed by Run
	Backends []string     // initial masters, as host:port
	// Check is the health check. It is called once a second for each backend, with a timeout.
	Check func(ctx context.Context, backend string) error
	// Admit, if set, is called for each new connection. An error keeps that from the backend, even
	// if there is no other.
	Admit  func(ctx context.Context, backend string) error
	Logger *slog.Logger
}

// Balancer forwards connections. Set may be called at any time.
type Balancer struct {
	cfg      Config
	refusals rate.Sometimes // limits warnings, since refused clients retry at once

	mu       sync.Mutex // guards the fields below; never held during network waits
	backends map[string]*backend
	open     int
}

type backend struct {
	listed bool // included in the last call to Set
	failed int  // consecutive failed health checks or dials
	conns  map[*pair]struct{}
	// order breaks ties. It is random, because a node has few connections: with one order for all
	// nodes, the last masters would get none.
	order uint64
}

// pair is a client connection and its backend connection.
type pair struct{ client, server net.Conn }

func (p *pair) close() {
	p.client.Close()
	p.server.Close()
}

// New returns a balancer that Run starts.
func New(cfg Config) *Balancer {
	b := &Balancer{cfg: cfg, refusals: rate.Sometimes{Interval: time.Minute}, backends: map[string]*backend{}}
	b.Set(cfg.Backends)
	return b
}

// Set replaces the list of backends.
//
// A backend that is no longer listed gets no new connections while a listed one is healthy, but it
// is removed only once it fails its health checks. A master that has not registered yet, or was
// dropped from the list by mistake, therefore keeps its clients.
//
// An empty list is ignored. It would disconnect the node permanently, whereas a master from a stale
// list can still report the current ones.
func (b *Balancer) Set(backends []string) {
	if len(backends) == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for addr, old := range b.backends {
		old.listed = slices.Contains(backends, addr)
	}
	for _, addr := range backends {
		if b.backends[addr] == nil {
			b.backends[addr] = &backend{listed: true, conns: map[*pair]struct{}{}, order: rand.Uint64()}
		}
	}
}

func (b *backend) closeAll() {
	for p := range b.conns {
		p.close()
	}
}

// Run forwards connections until ctx ends, then closes them all.
func (b *Balancer) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		<-ctx.Done()
		b.cfg.Listener.Close()
		return nil
	})
	g.Go(func() error { return b.watchHealth(ctx) })
	for {
		client, err := b.cfg.Listener.Accept()
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				cancel()
				return errors.Join(err, g.Wait())
			}
			b.cfg.Logger.Warn("load balancer failed to accept a connection", "err", err)
			// Probably out of file descriptors; wait for some to be closed.
			wait.For(ctx, 100*time.Millisecond)
			continue
		}
		if !b.enter() {
			b.refusals.Do(func() {
				b.cfg.Logger.Warn("load balancer refused a connection: too many are open", "limit", maxConnections)
			})
			client.Close()
			continue
		}
		g.Go(func() error {
			defer b.leave()
			b.forward(ctx, client)
			return nil
		})
	}
	return g.Wait()
}

func (b *Balancer) enter() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open == maxConnections {
		return false
	}
	b.open++
	return true
}

func (b *Balancer) leave() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open--
}

// forward connects a client to the first backend that accepts, and proxies data in both directions.
func (b *Balancer) forward(ctx context.Context, client net.Conn) {
	defer client.Close()
	var causes []error
	for _, addr := range b.candidates() {
		dialer := deadconn.Dialer{Timeout: dialTimeout}
		server, err := dialer.DialContext(ctx, "tcp", addr)
		if err != nil {
			b.report(addr, err, false)
			causes = append(causes, err)
			continue
		}
		p := &pair{client: client, server: server}
		defer p.close()
		if err := b.admit(ctx, addr); err != nil || !b.register(addr, p) {
			causes = append(causes, err)
			server.Close()
			continue
		}
		defer b.unregister(addr, p)
		stop := context.AfterFunc(ctx, p.close)
		defer stop()

		done := make(chan struct{})
		go func() {
			defer close(done)
			forwardHalf(server, client)
		}()
		forwardHalf(client, server)
		<-done
		return
	}
	b.refusals.Do(func() { b.cfg.Logger.Warn("load balancer has no healthy master", "err", errors.Join(causes...)) })
}

// admit comes after the dial, so that a master cannot be replaced between the two unnoticed.
func (b *Balancer) admit(ctx context.Context, addr string) error {
	if b.cfg.Admit == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*checkTimeout)
	defer cancel()
	return b.cfg.Admit(ctx, addr)
}

// forwardHalf copies one direction and propagates EOF as a half-close, so that the other direction
// stays usable.
func forwardHalf(to, from net.Conn) {
	_, err := io.Copy(to, from)
	if half, ok := to.(interface{ CloseWrite() error }); ok && err == nil {
		_ = half.CloseWrite()
		return
	}
	to.Close()
	from.Close()
}

// candidates returns the backends in the order to try: healthy ones first, listed ones before
// others, then by the fewest connections.
func (b *Balancer) candidates() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := make([]string, 0, len(b.backends))
	for addr := range b.backends {
		list = append(list, addr)
	}
	slices.SortFunc(list, func(x, y string) int {
		bx, by := b.backends[x], b.backends[y]
		return cmp.Or(
			cmp.Compare(min(bx.failed, failures), min(by.failed, failures)),
			rank(by.listed)-rank(bx.listed),
			cmp.Compare(len(bx.conns), len(by.conns)),
			cmp.Compare(bx.order, by.order))
	})
	return list
}

func rank(ok bool) int {
	if ok {
		return 1
	}
	return 0
}

// register tracks a connection. It returns false if the backend was removed during the dial.
func (b *Balancer) register(addr string, p *pair) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	to := b.backends[addr]
	if to == nil {
		return false
	}
	to.conns[p] = struct{}{}
	return true
}

func (b *Balancer) unregister(addr string, p *pair) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if to := b.backends[addr]; to != nil {
		delete(to.conns, p)
	}
}
