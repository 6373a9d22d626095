package master

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// A master withdraws or returns after withdrawalChecks consecutive checks with the same result, so
// that a brief stall does not move its clients and controllers.
const (
	withdrawalInterval = 500 * time.Millisecond
	withdrawalChecks   = 3
)

// withdrawal takes a master out of service while its disk is stalled and the other masters have a
// healthy quorum. Its watches are silent then and its writes hang, which no client can tell from a
// quiet or busy cluster. A withdrawn master closes its API connections, rejects requests, and stops
// the components that another master can take over.
type withdrawal struct {
	check func() error // returns the reason to be withdrawn, or nil
	log   *slog.Logger
	conns sync.Map // the keys are the open API connections

	// service ends when the master withdraws, with the reason as its cause, and is replaced when the
	// master returns. Only run changes these two fields.
	service    atomic.Pointer[context.Context]
	endService context.CancelCauseFunc
}

func newWithdrawal(check func() error, log *slog.Logger) *withdrawal {
	w := &withdrawal{check: check, log: log}
	w.beginService()
	return w
}

func (w *withdrawal) beginService() {
	service, end := context.WithCancelCause(context.Background())
	w.service.Store(&service)
	w.endService = end
}

// reason returns why the master is withdrawn, or nil if it is in service.
func (w *withdrawal) reason() error { return context.Cause(*w.service.Load()) }

func (w *withdrawal) run(ctx context.Context) error {
	for streak := 0; wait.For(ctx, withdrawalInterval); {
		err := w.check()
		if streak++; (err == nil) == (w.reason() == nil) {
			streak = 0
		}
		if streak < withdrawalChecks {
			continue
		}
		streak = 0
		if err == nil {
			w.beginService()
			w.log.Info("master is back in service")
			continue
		}
		w.endService(fmt.Errorf("this master has withdrawn from service: %w", err))
		// The list is copied first, because clients reconnect at once and must get their response.
		for conn := range maps.Collect(w.conns.Range) {
			conn.(*tls.Conn).NetConn().Close() // Closing the TLS connection can block.
		}
		w.log.Warn("master withdrew from service until its disk recovers", "err", err)
	}
	return nil
}

// guard applies the withdrawal to an HTTPS server. Upgraded connections, such as those of exec, do
// not need the store and stay open.
func (w *withdrawal) guard(server *http.Server) {
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			w.conns.Store(conn, nil)
		case http.StateHijacked, http.StateClosed:
			w.conns.Delete(conn)
		}
	}
	next := server.Handler
	server.Handler = http.HandlerFunc(func(response http.ResponseWriter, r *http.Request) {
		reason := w.reason()
		if reason == nil || servedWhileWithdrawn(r.URL.Path) {
			next.ServeHTTP(response, r)
			return
		}
		// With these headers client-go repeats any request on a new connection, which can lead to
		// another master.
		response.Header().Set("Retry-After", "1")
		response.Header().Set("Connection", "close")
		http.Error(response, reason.Error(), http.StatusServiceUnavailable)
	})
}

func servedWhileWithdrawn(path string) bool {
	return path == "/metrics" || path == clusterapi.SelfPath || path == clusterapi.MastersPath ||
		strings.HasPrefix(path, "/livez") || strings.HasPrefix(path, "/debug/pprof/")
}

// whileInService wraps a component so that it stops a delay after the master withdraws, and starts
// again when the master returns.
func (w *withdrawal) whileInService(run func(context.Context) error, delay time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		for {
			if service := *w.service.Load(); service.Err() == nil {
				running, stop := context.WithCancel(ctx)
				detach := context.AfterFunc(service, func() { time.AfterFunc(delay, stop) })
				err := run(running)
				stop()
				if detach() { // The master has not withdrawn.
					return err
				}
			}
			if !wait.For(ctx, withdrawalInterval) {
				return nil
			}
		}
	}
}

// stalledAlone returns the error of this master's disk if the other masters can work without it.
func (m *master) stalledAlone() error {
	if m.store.LeftBehind() {
		return m.store.CheckDisk()
	}
	return nil
}
