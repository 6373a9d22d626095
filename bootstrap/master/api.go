package master

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/h2"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/bootstrap/internal/epoch"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/park"
)

// api is the API server with its listener.
type api struct {
	*apiserver.Server
	listener net.Listener
	tls      *tls.Config
	netHTTP  bool
	tokens   *token.Issuer
	log      *slog.Logger
	own      func() (*kubernetes.Clientset, error) // an in-process client with all permissions

	withdrawal *withdrawal
	position   func() epoch.Position
}

// openAPI builds the API server on a store and opens its port.
func (m *master) openAPI(kv storage.KV) error {
	c := m.Config
	a := &api{log: c.Logger, netHTTP: c.NetHTTP, withdrawal: newWithdrawal(m.stalledAlone, c.Logger), position: m.position}
	m.api = a
	a.own = sync.OnceValues(func() (*kubernetes.Clientset, error) {
		return kubernetes.NewForConfig(a.as("system:apiserver", authn.Masters))
	})
	cfg := apiserver.Config{
		KV:        kv,
		Resources: registry.All(registry.Options{ServiceRange: c.ServiceRange, SecondaryServiceRange: c.SecondaryServiceRange, NodePorts: c.NodePorts}),

		EncryptionFile: c.file(c.EncryptionFile, EncryptionFile),
		Audit:          c.Audit,
		Seats:          c.Seats,
		CompactEvery:   c.CompactEvery,
		Profiling:      c.Profiling,
		Plugins:        c.Plugins,
		RequestTimeout: c.RequestTimeout,
		ExtendTokens:   c.ExtendTokens,

		HistoryRetention: c.HistoryRetention,
		HistoryBytes:     c.HistoryBytes,

		Authorize:    c.Access.Rights,
		KeysURL:      c.KeysURL,
		Address:      netip.AddrPortFrom(c.Address, c.APIPort),
		ServiceRange: c.ServiceRange,
		Routes:       m.routes(),
		Warnings:     m.ingress.Warnings,
		LocalService: m.localService,
		Logger:       c.Logger, Metrics: m.metrics,

		SecondaryServiceRange: c.SecondaryServiceRange,
	}
	var err error
	if c.EncryptionFile != "" { // only the default file may appear later
		if _, err := os.Stat(c.EncryptionFile); err != nil {
			return fmt.Errorf("encryption at rest: %w", err)
		}
	}
	if a.tls, err = m.apiTLS(); err != nil {
		return err
	}
	if cfg.Kubelet, err = m.kubeletTransport(); err != nil {
		return err
	}
	if cfg.Tokens, err = m.issuer(); err != nil {
		return err
	}
	a.tokens = cfg.Tokens
	if cfg.Identity, err = m.identity(); err != nil {
		return err
	}
	if cfg.Authenticate, err = m.authenticator(a, cfg.Tokens); err != nil {
		return err
	}
	if a.Server, err = apiserver.New(cfg); err != nil {
		return err
	}
	if !c.Bind.IsValid() || c.Bind.IsUnspecified() {
		a.listener, err = listen(c.APIPort)
		return err
	}
	a.listener, err = net.Listen("tcp", netip.AddrPortFrom(c.Bind, c.APIPort).String())
	return err
}

func listen(port uint16) (net.Listener, error) { return net.Listen("tcp", fmt.Sprintf(":%d", port)) }

// as returns the configuration of an in-process client that acts as the user.
func (a *api) as(user string, groups ...string) *rest.Config {
	return client.InProcess(a.Handler(), &authn.User{Name: user, Groups: append(groups, authn.Authenticated)})
}

// run serves the API until ctx ends. Watches get a moment to end cleanly, so that their clients
// resume at another master without an error.
func (a *api) run(ctx context.Context) error {
	server := &http.Server{
		Handler: epoch.Serve(a.Handler(), a.position), TLSConfig: a.tls,
		ReadHeaderTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 1 << 20,
		ErrorLog: slog.NewLogLogger(a.log.Handler(), slog.LevelDebug),
	}
	a.withdrawal.guard(server)
	server.Handler = park.Allow(server.Handler, a.log)
	auditing, stopAuditing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAuditing()
	audited := make(chan error, 1)
	go func() { audited <- a.Audit(auditing) }()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return a.Server.Run(ctx) })
	group.Go(func() error {
		if err := a.serve(server); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	group.Go(func() error {
		<-ctx.Done()
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
		defer cancel()
		if server.Shutdown(limited) != nil {
			return server.Close()
		}
		return nil
	})
	err := group.Wait()
	stopAuditing() // the last requests have been answered
	return errors.Join(err, <-audited)
}

func (a *api) serve(server *http.Server) error {
	if a.netHTTP {
		return server.ServeTLS(a.listener, "", "")
	}
	return h2.ServeTLS(server, a.listener)
}
