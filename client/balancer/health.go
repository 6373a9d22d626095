package balancer

import (
	"context"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/xebec-io/xebec/internal/wait"
)

const (
	checkInterval = time.Second
	checkTimeout  = 2 * time.Second
	// failures is the number of consecutive failures after which a master is unhealthy.
	failures = 2
)

// Healthy reports whether any master passes its health checks.
func (b *Balancer) Healthy() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, to := range b.backends {
		if to.failed < failures {
			return true
		}
	}
	return false
}

func (b *Balancer) watchHealth(ctx context.Context) error {
	for wait.For(ctx, checkInterval) {
		var checks sync.WaitGroup
		for _, addr := range b.candidates() {
			checks.Go(func() {
				if reached, err := b.check(ctx, addr); ctx.Err() == nil {
					b.report(addr, err, reached)
				}
			})
		}
		checks.Wait()
	}
	return nil
}

// check runs one health check. reached tells that it had a connection to the master, whatever the
// result. Silence on a reused one may be mere overload: the next check has to connect, and finds out.
func (b *Balancer) check(ctx context.Context, addr string) (reached bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var alive atomic.Bool
	err = b.cfg.Check(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectDone: func(_, _ string, err error) { alive.CompareAndSwap(false, err == nil) },
		GotConn:     func(httptrace.GotConnInfo) { alive.Store(true) },
	}), addr)
	return alive.Load(), err
}

// report records the result of a dial or a health check, and closes the connections of an unhealthy
// master unless it was reached and their clients have no better one.
func (b *Balancer) report(addr string, err error, reached bool) {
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
	if to.failed < failures {
		return
	}
	keep := reached && to.listed && !b.anyPassedLastCheck()
	if to.failed == failures {
		b.cfg.Logger.Warn("load balancer: master failed its health check", "master", addr, "err", err, "connections", len(to.conns), "closing", !keep)
	}
	if !keep {
		to.closeAll()
	}
	if !to.listed {
		delete(b.backends, addr)
	}
}

func (b *Balancer) anyPassedLastCheck() bool {
	for _, to := range b.backends {
		if to.failed == 0 {
			return true
		}
	}
	return false
}
