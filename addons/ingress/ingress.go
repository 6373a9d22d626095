// Package ingress is the add-on that serves Ingresses and the Gateway API with one proxy.
//
// Every replica watches the API (internal/source), translates the objects into a route table
// (internal/translate) and serves it (internal/dataplane). One of them, the leader, also writes
// statuses and the LoadBalancer Services that lead to the pods (internal/publish), and obtains
// certificates (internal/issuer). Without the API, a replica keeps serving its last table.
package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/ingress/internal/dataplane"
	"github.com/xebec-io/xebec/addons/ingress/internal/issuer"
	"github.com/xebec-io/xebec/addons/ingress/internal/publish"
	"github.com/xebec-io/xebec/addons/ingress/internal/source"
	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/loglimit"
)

// Config holds the add-on's settings.
type Config struct {
	API       *rest.Config
	Namespace string // of the proxy's pods, Services and settings
	Identity  string // of this replica

	Address        string        // IP address to serve on; empty for all
	StatusAddress  string        // host:port of /readyz, /healthz and /metrics
	MaxConnections int           // default 10,000
	HeaderTimeout  time.Duration // for a TLS handshake and for a request's header; default 10 s
	// TrustedProxies are believed about the client's address and scheme.
	TrustedProxies []netip.Prefix
	// At shutdown, new connections are accepted for DrainDelay. Open ones then have DrainTimeout.
	DrainDelay, DrainTimeout time.Duration

	AccessLog io.Writer // nil for none
	Logger    *slog.Logger
}

type proxy struct {
	Config
	client   kubernetes.Interface
	source   *source.Source
	server   *dataplane.Server
	registry *prometheus.Registry

	latest     atomic.Pointer[translate.Result]
	configured chan struct{} // closed when the first table is served
	toIssue    chan struct{} // has a value when latest has changed
}

// Run serves until ctx ends, and then drains the connections.
func Run(ctx context.Context, cfg Config) error {
	p, err := newProxy(cfg)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", cfg.StatusAddress)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	// Routes and endpoints must stay current while connections drain.
	draining, drained := context.WithCancel(context.WithoutCancel(ctx))
	group.Go(func() error {
		defer drained()
		return p.server.Run(ctx)
	})
	group.Go(func() error { return p.source.Run(draining) })
	group.Go(func() error { return p.configure(draining) })
	group.Go(func() error { return p.serveStatus(draining, listener, ctx.Done()) })
	group.Go(func() error {
		select {
		case <-ctx.Done():
			return nil
		case <-p.configured:
			return election.Run(ctx, election.Config{Client: p.client, Namespace: cfg.Namespace, Name: translate.App, Identity: cfg.Identity, Logger: cfg.Logger}, p.lead)
		}
	})
	return group.Wait()
}

func newProxy(cfg Config) (p *proxy, err error) {
	p = &proxy{
		Config: cfg, registry: prometheus.NewRegistry(),
		configured: make(chan struct{}), toIssue: make(chan struct{}, 1),
	}
	p.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	api := rest.CopyConfig(cfg.API)
	api.QPS, api.UserAgent, api.ContentType = -1, translate.App, runtime.ContentTypeProtobuf // each writer bounds its concurrency
	if p.client, err = kubernetes.NewForConfig(api); err != nil {
		return nil, err
	}
	if p.source, err = source.New(api, p.client, cfg.Namespace); err != nil {
		return nil, err
	}
	p.server, err = dataplane.New(dataplane.Config{
		Address: cfg.Address, Endpoints: p.source.Endpoints, MaxConnections: cmp.Or(cfg.MaxConnections, 10000),
		HeaderTimeout: cmp.Or(cfg.HeaderTimeout, 10*time.Second), DrainDelay: cfg.DrainDelay, DrainTimeout: cfg.DrainTimeout,
		TrustedProxies: cfg.TrustedProxies, AccessLog: cfg.AccessLog, Logger: cfg.Logger, Registerer: p.registry,
	})
	return p, err
}

// configure translates after every change, without delay. Changes that arrive meanwhile are handled
// together by the next translation.
func (p *proxy) configure(ctx context.Context) error {
	took := promauto.With(p.registry).NewHistogram(prometheus.HistogramOpts{
		Name: "xebec_ingress_configuration_duration_seconds", Help: "Time to build and apply a route table.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 12),
	})
	log := loglimit.New(p.Logger)
	if !p.source.Await(ctx) {
		return nil
	}
	for {
		start := time.Now()
		result, err := p.source.Translate(ctx)
		if result != nil {
			err = errors.Join(err, p.server.Apply(result.Table))
			if p.latest.Swap(result) == nil {
				p.Logger.Info("ingress is configured")
				close(p.configured)
			}
			source.Signal(p.source.StatusChanged)
			source.Signal(p.toIssue)
			took.Observe(time.Since(start).Seconds())
		}
		var retry <-chan time.Time
		if err != nil && ctx.Err() == nil {
			log.Warn("", "ingress configuration is incomplete", "err", err)
			retry = time.After(source.RetryInterval)
		}
		select {
		case <-p.source.Changed:
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *proxy) lead(ctx context.Context) error {
	events := eventsink.Start(ctx, p.client)
	defer events.Shutdown()
	recorder := events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: translate.App})
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		return publish.Run(ctx, publish.Config{
			Client: p.client, Namespace: p.Namespace, Source: p.source, Latest: p.latest.Load, Recorder: recorder, Logger: p.Logger,
		})
	})
	group.Go(func() error {
		return issuer.Run(ctx, issuer.Config{Client: p.client, Latest: p.latest.Load, Updated: p.toIssue, Recorder: recorder, Logger: p.Logger})
	})
	return group.Wait()
}

func (p *proxy) serveStatus(ctx context.Context, listener net.Listener, stopping <-chan struct{}) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(p.registry, promhttp.HandlerOpts{MaxRequestsInFlight: 2}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		select {
		case <-stopping:
			http.Error(w, "shutting down", http.StatusServiceUnavailable)
		default:
			if p.latest.Load() == nil {
				http.Error(w, "the routes are not loaded yet", http.StatusServiceUnavailable)
			}
		}
	})
	server := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
