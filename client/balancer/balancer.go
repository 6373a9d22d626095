// Package balancer spreads connections over the masters, so that a cluster needs no load balancer beside it: every node
// runs one on its loopback address, and so does the machine of whoever uses kubectl.
//
// It works on connections, not on requests: TLS goes through it untouched, and a client sees the master's own certificate.
// A master that stops answering its health check loses its connections at once, so that clients connect again, to another
// one, instead of waiting for an answer from a host that hangs.
package balancer

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	dialTimeout   = 2 * time.Second
	checkInterval = time.Second
	checkTimeout  = 2 * time.Second
	// failures in a row that make a master unhealthy.
	failures = 2
	// maxConnections at a time; further ones are closed at once.
	maxConnections = 10_000
)

// Config is what a Balancer needs.
type Config struct {
	Listener net.Listener // Run closes it
	Backends []string     // host:port of the masters known at the start
	// Check reports whether the backend serves now. It is called once a second for each of them, with a time limit.
	Check  func(ctx context.Context, backend string) error
	Logger *slog.Logger
}

// Balancer forwards connections. Set may be called at any time.
type Balancer struct {
	cfg Config

	mu       sync.Mutex // guards all below; held briefly, never while waiting for the network
	backends map[string]*backend
	open     int
}

type backend struct {
	listed bool // by the last call of Set
	failed int  // checks or dials in a row
	conns  map[*pair]struct{}
}

// pair is a client's connection and the one that it is forwarded to.
type pair struct{ client, server net.Conn }

func (p *pair) close() {
	p.client.Close()
	p.server.Close()
}

// New returns a balancer that Run starts.
func New(cfg Config) *Balancer {
	b := &Balancer{cfg: cfg, backends: map[string]*backend{}}
	b.Set(cfg.Backends)
	return b
}

// Set replaces the list of backends. One that is no longer listed gets no new connections while a listed one answers, and is forgotten when it fails its health check: a
// master that has not announced itself yet, or was taken off the list by mistake, keeps its clients. An empty list is ignored: it would cut a node off for good, while an outdated master can
// still tell the new ones.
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
			b.backends[addr] = &backend{listed: true, conns: map[*pair]struct{}{}}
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
			wait.For(ctx, 100*time.Millisecond) // out of file descriptors: some will be closed
			continue
		}
		if !b.enter() {
			b.cfg.Logger.Warn("load balancer refused a connection: too many are open", "limit", maxConnections)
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

// forward connects a client to the first backend that takes it, and copies until either side ends.
func (b *Balancer) forward(ctx context.Context, client net.Conn) {
	defer client.Close()
	for _, addr := range b.candidates() {
		dialer := net.Dialer{Timeout: dialTimeout}
		server, err := dialer.DialContext(ctx, "tcp", addr)
		if err != nil {
			b.report(addr, err)
			continue
		}
		p := &pair{client: client, server: server}
		defer p.close()
		if !b.register(addr, p) {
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
	b.cfg.Logger.Warn("load balancer has no healthy master")
}

// forwardHalf copies one direction and passes its end on, so that a half-closed connection stays usable the other way.
func forwardHalf(to, from net.Conn) {
	_, err := io.Copy(to, from)
	if half, ok := to.(interface{ CloseWrite() error }); ok && err == nil {
		_ = half.CloseWrite()
		return
	}
	to.Close()
	from.Close()
}

// candidates returns the backends in the order to try: healthy ones first, listed ones before others, then by the fewest connections.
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
			cmp.Compare(x, y))
	})
	return list
}

func rank(ok bool) int {
	if ok {
		return 1
	}
	return 0
}

// register returns false if the backend left the list while it was dialled.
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

// report counts what a dial or a check showed.
func (b *Balancer) report(addr string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	to := b.backends[addr]
	if to == nil {
		return
	}
	if err == nil {
		if to.failed >= failures {
			b.cfg.Logger.Info("load balancer: master is healthy again", "master", addr)
		}
		to.failed = 0
		return
	}
	to.failed++
	if to.failed == failures {
		b.cfg.Logger.Warn("load balancer: master failed its health check, closing its connections", "master", addr, "err", err, "connections", len(to.conns))
	}
	if to.failed >= failures {
		to.closeAll()
		if !to.listed {
			delete(b.backends, addr)
		}
	}
}

func (b *Balancer) watchHealth(ctx context.Context) error {
	for wait.For(ctx, checkInterval) {
		var checks errgroup.Group
		for _, addr := range b.candidates() {
			checks.Go(func() error {
				limited, cancel := context.WithTimeout(ctx, checkTimeout)
				defer cancel()
				err := b.cfg.Check(limited, addr)
				if ctx.Err() == nil {
					b.report(addr, err)
				}
				return nil
			})
		}
		_ = checks.Wait()
	}
	return nil
}
