// Package extension serves an add-on's HTTPS API, both behind the API server's aggregation layer and
// to clients that call its Service with a bearer token.
//
// It authenticates every request. It does not authorize: a handler calls [Server.Allowed]. The API
// server has already authorized the path of a request that it proxied, and nobody has for others.
//
// An add-on's manifest provides:
//   - the Service NAME, and APIServices that name it and have no caBundle;
//   - an empty Secret NAME-tls, and permission to get, watch and update it;
//   - permission to get and patch those APIServices, with a policy that admits only a new caBundle;
//   - permission to create TokenReviews and SubjectAccessReviews, and to get the ConfigMap
//     extension-apiserver-authentication.
//
// The Secret holds a CA of the add-on's own. Each pod issues its certificate from it, and uses that
// certificate also as a client of the add-on's other pods. Emptying the Secret replaces the CA.
//
// An add-on with a pod on every node keeps that server in the masters, and its pods are confined. Such
// a pod has only a serving certificate for its node, and answers only the masters. It needs permission
// to get and watch the first APIService, and to create "certificates" in its group.
package extension

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/review"
	"github.com/xebec-io/xebec/internal/wait"
)

// resyncInterval is how often the Secret, the APIServices and the front proxy's CA are checked. An
// unknown client certificate causes an earlier check.
const resyncInterval = 2 * time.Minute

// One request may need a review for each namespace, hence the large burst.
var limits = review.Limits{TokenTTL: 30 * time.Second, AllowedTTL: 10 * time.Second, DeniedTTL: 10 * time.Second, CacheSize: 8192, PerSecond: 500, Burst: 5000}

// Config describes an add-on's server.
type Config struct {
	Client          kubernetes.Interface // without a client-side rate limit
	Namespace, Name string               // of the Service
	APIServices     []string             // names such as v1.metrics.k8s.io
	Confined        bool
	// Ready answers /readyz, which like /healthz needs no credentials. Nil: always ready.
	Ready  func() error
	Logger *slog.Logger
}

// Server authenticates the requests to one pod of an add-on.
type Server struct {
	Config
	reviewer *review.Reviewer
	trust    atomic.Pointer[trust] // nil until the first sync
	resync   chan struct{}
}

// New returns a server that has not yet contacted the API.
func New(c Config) *Server {
	return &Server{Config: c, reviewer: review.New(c.Client, limits), resync: make(chan struct{}, 1)}
}

// Serve passes authenticated requests to handler until ctx ends, and closes the listener. It starts
// to serve once it has a certificate.
func (s *Server) Serve(ctx context.Context, listener net.Listener, handler http.Handler) error {
	defer listener.Close()
	if !s.syncWithRetries(ctx) {
		return nil
	}
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	background.Go(func() { s.keepSynced(ctx) })
	background.Go(func() {
		component.Loop{Name: "the add-on's CA", Logger: s.Logger, Resync: time.Second, Sync: s.watchCA}.Run(ctx)
	})

	server := &http.Server{
		Handler: s.authenticated(handler),
		TLSConfig: &tls.Config{
			ClientAuth:     tls.RequestClientCert, // verified for each request, against the current CAs
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &s.trust.Load().certificate, nil },
		},
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       90 * time.Second,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ErrorLog:          log.New(io.Discard, "", 0), // client disconnects
	}
	context.AfterFunc(ctx, func() { server.Close() })
	if err := server.ServeTLS(listener, "", ""); ctx.Err() == nil {
		return fmt.Errorf("serve HTTPS: %w", err)
	}
	return nil
}

// AwaitCertificate returns when DialPeer can be used, or when ctx ends.
func (s *Server) AwaitCertificate(ctx context.Context) {
	for s.trust.Load() == nil && wait.For(ctx, 20*time.Millisecond) {
	}
}

func (s *Server) requestSync() {
	select {
	case s.resync <- struct{}{}:
	default:
	}
}

func (s *Server) keepSynced(ctx context.Context) {
	for wait.For(ctx, time.Second) { // bounds the rate of the checks that clients can cause
		select {
		case <-s.resync:
		case <-time.After(resyncInterval + rand.N(resyncInterval/2)):
		case <-ctx.Done():
		}
		s.syncWithRetries(ctx)
	}
}

// syncWithRetries returns false if ctx ended first.
func (s *Server) syncWithRetries(ctx context.Context) bool {
	backoff := wait.Backoff{First: 100 * time.Millisecond, Max: 10 * time.Second}
	for ctx.Err() == nil {
		err := s.sync(ctx)
		if err == nil {
			return true
		}
		if backoff.Failures() > 3 && ctx.Err() == nil {
			s.Logger.Warn("loading the add-on's certificates failed, will retry", "err", err)
		}
		backoff.Wait(ctx)
	}
	return false
}

// Allowed reports whether a user may do what access describes. Pass an error to WriteError.
func (s *Server) Allowed(ctx context.Context, u *User, access authorizationv1.ResourceAttributes) (bool, error) {
	if u.Peer {
		return false, nil
	}
	return s.reviewer.Allowed(ctx, &u.UserInfo, access)
}
