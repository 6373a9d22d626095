// Package apiserver serves the Kubernetes API on top of a revisioned key-value store.
//
// A [Server] connects the parts: package cache serves reads and watches, package write changes
// objects, package rest handles HTTP, and package upkeep runs background tasks. Every request
// passes through the filter chain in chain.go, one step of which authorizes it. Each master runs
// its own Server; they share nothing but the store.
package apiserver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/version"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/definition"
	"github.com/xebec-io/xebec/apiserver/encryption"
	"github.com/xebec-io/xebec/apiserver/fairness"
	"github.com/xebec-io/xebec/apiserver/internal/changelog"
	"github.com/xebec-io/xebec/apiserver/internal/history"
	"github.com/xebec-io/xebec/apiserver/ownership"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/rest"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/apiserver/upkeep"
	"github.com/xebec-io/xebec/apiserver/webhook"
	"github.com/xebec-io/xebec/apiserver/write"
	"github.com/xebec-io/xebec/internal/kube/token"
	"github.com/xebec-io/xebec/internal/linux/deadconn"
	"github.com/xebec-io/xebec/internal/release"
)

// The defaults of the change history.
const (
	DefaultHistoryRetention = 7 * 24 * time.Hour
	DefaultHistoryBytes     = 256 << 20
)

// Config is what a Server needs.
type Config struct {
	KV        storage.KV
	Resources []*registry.Resource
	// EncryptionFile is the path of an EncryptionConfiguration. It is reloaded when it changes or
	// appears. If empty, nothing is encrypted.
	EncryptionFile string
	// Audit configures audit logging, which is off without a policy.
	Audit audit.Config
	// Seats is the concurrency limit that API Priority and Fairness divides. Zero means 600.
	Seats int
	// CompactEvery is the interval between compactions of the store. Zero means five minutes.
	CompactEvery time.Duration
	// HistoryRetention is how long changes are kept for `xebec history` and `xebec undo`. Zero means
	// DefaultHistoryRetention. If it is negative, none are recorded, and those that exist are deleted.
	HistoryRetention time.Duration
	// HistoryBytes limits their size. Zero means DefaultHistoryBytes.
	HistoryBytes int64
	// Profiling serves /debug/pprof/.
	Profiling bool
	// Plugins are the enabled admission plugins. The zero value is the default set.
	Plugins admission.Plugins
	// RequestTimeout is the time that a client has to send a request and read the response, unless
	// the request is long-running. Zero means a minute.
	RequestTimeout time.Duration
	// ExtendTokens makes the token injected into pods valid for a year instead of an hour.
	ExtendTokens bool

	Authenticate authn.Authenticator // nil: authn.InProcess only
	// Authorize, if set, is consulted for requests that Node and RBAC do not allow.
	Authorize func(authz.Attributes) (ok bool, reason string)
	Tokens    *token.Issuer     // signs service account tokens; nil: none are issued
	KeysURL   string            // the published JWKS URL for those tokens; empty: this master's
	Kubelet   http.RoundTripper // connects to kubelets; nil: no logs, exec or port forwarding
	Backends  http.RoundTripper // connects to pods and services for proxying; nil: a default
	// Identity is the front proxy certificate for aggregated API servers. Nil disables aggregation.
	Identity *aggregation.Identity
	// LocalService, if set, returns the address at which this process serves a Service in place of its
	// pods, or "" if it does not.
	LocalService webhook.Resolver

	// Address is published as an endpoint of the service "kubernetes" while the server runs. If it
	// is zero, the endpoints are not reconciled.
	Address netip.AddrPort
	// ServiceRange is the range of cluster IPs. The service "kubernetes" has the first. Zero means
	// 10.96.0.0/16.
	ServiceRange netip.Prefix
	// SecondaryServiceRange is that of the other IP family in a dual-stack cluster.
	SecondaryServiceRange netip.Prefix

	// Routes serves further paths, by their http.ServeMux patterns. Requests for them are
	// authenticated, audited, and authorized by their paths.
	Routes map[string]http.Handler
	// Warnings returns further warnings for a client that creates or updates an object. It may be nil,
	// and must neither block nor modify the object.
	Warnings func(metav1.Object) []string

	Version version.Info // zero: the Kubernetes version that is implemented
	Logger  *slog.Logger
	Metrics *prometheus.Registry // nil: a private registry
}

// Server is the API server of one master.
type Server struct {
	podModels podModels // for Shared
	streams   streams

	config       Config
	table        *registry.Table
	cache        *cache.Cache
	writer       *write.Writer
	changes      *changelog.Log
	definitions  *definition.Controller
	aggregator   *aggregation.Aggregator
	lister       *authzLister
	upkeep       *upkeep.Controller
	transformer  *encryption.Transformer // nil: nothing is encrypted
	auditor      *audit.Auditor          // nil: no audit logging
	flowControl  *fairness.Controller
	handler      http.Handler
	fieldManager *ownership.FieldManager
	stop         context.CancelFunc // ends watches at shutdown, so that clients fail over
}

// New returns a Server. Its handler may be used at once; requests wait until Run has filled the
// watch cache.
func New(c Config) (*Server, error) {
	if c.KV == nil || len(c.Resources) == 0 {
		return nil, errors.New("an API server requires a store and at least one resource")
	}
	if c.Authenticate == nil {
		c.Authenticate = authn.InProcess
	}
	if !c.ServiceRange.IsValid() {
		c.ServiceRange = netip.MustParsePrefix("10.96.0.0/16")
	}
	if c.RequestTimeout == 0 {
		c.RequestTimeout = time.Minute
	}
	if c.Seats == 0 {
		c.Seats = defaultSeats
	}
	if c.Version.GitVersion == "" {
		c.Version = version.Info{Major: "1", Minor: "37", GitVersion: release.Kubernetes + "+xebec", GitTreeState: "clean"}
	}
	c.Version.GoVersion, c.Version.Compiler, c.Version.Platform = runtime.Version(), runtime.Compiler, runtime.GOOS+"/"+runtime.GOARCH
	if c.Backends == nil {
		c.Backends = defaultBackendTransport()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Metrics == nil {
		c.Metrics = prometheus.NewRegistry()
	}
	var transformer *encryption.Transformer
	var outdated func(context.Context, string) (bool, error)
	if c.EncryptionFile != "" {
		var err error
		transformer, err = encryption.New(encryption.Config{KV: c.KV, File: c.EncryptionFile, Resources: c.Resources, Logger: c.Logger, Metrics: c.Metrics})
		if err != nil {
			return nil, fmt.Errorf("encryption at rest: %w", err)
		}
		c.KV, outdated = transformer, transformer.Outdated
	}
	table := registry.NewTable(c.Resources)
	serving, stop := context.WithCancel(context.Background())
	s := &Server{config: c, transformer: transformer, table: table, fieldManager: ownership.New(table), stop: stop}
	s.streams.open = map[*stream]struct{}{}
	s.cache = cache.New(cache.Config{KV: c.KV, Resources: c.Resources, Logger: c.Logger})
	s.lister = newAuthzLister(s.cache, c.Resources)
	s.lister.webhook = c.Authorize
	webhooks := webhook.NewCaller(s.ResolveService)
	s.changes = changelog.New(changelog.Config{
		KV: c.KV, Retention: cmp.Or(c.HistoryRetention, DefaultHistoryRetention), MaxBytes: cmp.Or(c.HistoryBytes, DefaultHistoryBytes), Logger: c.Logger, Metrics: c.Metrics,
		Replaced: s.cache.Replaced,
	})
	record := history.Record
	if s.changes.Off() {
		record = nil
	}
	writer := write.New(write.Config{
		KV: c.KV, Cache: s.cache, Table: table, Ledger: s.fieldManager, Webhooks: webhooks, Policy: s.lister, Plugins: c.Plugins, Outdated: outdated,
		Warnings: c.Warnings, Record: record,
	})
	s.writer = writer
	s.definitions = definition.New(definition.Config{Cache: s.cache, Table: table, Writer: writer, Call: webhooks.Call, Logger: c.Logger})
	s.aggregator = aggregation.New(aggregation.Config{
		Identity: c.Identity, Cache: s.cache, Table: table, Writer: writer, Resolve: s.ResolveService, Logger: c.Logger, Metrics: c.Metrics,
		Timeout: c.RequestTimeout / 20 * 19, // The rest is for telling the client.
	})
	api := rest.New(rest.Config{
		Table: table, Refresh: s.definitions.Refresh, Cache: s.cache, Writer: writer, Ledger: s.fieldManager,
		Tokens: c.Tokens, Kubelet: c.Kubelet, Backends: c.Backends, Endpoint: s.podEndpoint, MayCreate: s.mayCreate, Reauthorize: s.reauthorize, Policy: s.lister, Authenticate: c.Authenticate, Serving: serving,
		ExtendTokens: c.ExtendTokens, RequestTimeout: c.RequestTimeout,
	})
	work := upkeep.Config{
		KV: c.KV, Cache: s.cache, Writer: writer, Resources: c.Resources, Table: table,
		Address: c.Address, ServiceRange: c.ServiceRange, SecondaryServiceRange: c.SecondaryServiceRange,
		CompactEvery: c.CompactEvery, BeforeCompact: s.ArchiveHistory, Logger: c.Logger,
	}
	if c.Identity != nil {
		work.CurrentAuthentication = c.Identity.Authentication
	}
	s.upkeep = upkeep.New(work)
	c.Metrics.MustRegister(objectCounts{s}, buildInfo(c.Version))
	if c.Audit.HasPolicy() {
		c.Audit.Logger, c.Audit.Metrics = c.Logger, c.Metrics
		var err error
		if s.auditor, err = audit.New(c.Audit, auditAttributes); err != nil {
			return nil, err
		}
	}
	var err error
	if s.flowControl, err = s.newFlowControl(); err != nil {
		return nil, err
	}
	s.handler, err = s.chain(api)
	return s, err
}

// Encryption returns what encrypts values at rest, or nil without Config.EncryptionFile.
func (s *Server) Encryption() *encryption.Transformer { return s.transformer }

// ArchiveHistory makes the change history independent of the store's earlier revisions. Run does that
// every few seconds. Call it before such revisions become unreadable, as when a key is dropped.
func (s *Server) ArchiveHistory(ctx context.Context) error { return s.changes.Archive(ctx) }

// defaultBackendTransport is the default transport to pods and services. There is no CA to verify
// them with.
func defaultBackendTransport() http.RoundTripper {
	return &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, TLSHandshakeTimeout: 10 * time.Second,
		DialContext: deadconn.Dialer{Timeout: 10 * time.Second}.DialContext, MaxIdleConnsPerHost: 4, IdleConnTimeout: 30 * time.Second,
	}
}

// Handler serves the API.
func (s *Server) Handler() http.Handler { return s.handler }

// Run watches the store and runs the background tasks until ctx ends. A Server runs once.
func (s *Server) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, s.stop)
	g.Go(func() error { return s.flowControl.Run(ctx) })
	if s.transformer != nil {
		g.Go(func() error { return s.transformer.Run(ctx) })
	}
	g.Go(func() error { return s.cache.Run(ctx) })
	g.Go(func() error { s.fieldManager.Prepare(); return nil })
	g.Go(func() error { return s.definitions.Run(ctx) })
	g.Go(func() error { return s.aggregator.Run(ctx) })
	g.Go(func() error { return s.upkeep.Run(ctx) })
	g.Go(func() error { s.changes.Run(ctx); return nil })
	g.Go(func() error { s.endRevokedStreams(ctx); return nil })
	return g.Wait()
}

// Audit delivers audit events until ctx ends, and then flushes the rest. Cancel ctx only after the
// last request has finished, which is after Run returns.
func (s *Server) Audit(ctx context.Context) error {
	if s.auditor == nil {
		return nil
	}
	return s.auditor.Run(ctx)
}

// Ready returns nil if the server can serve requests, and otherwise the reason.
func (s *Server) Ready(ctx context.Context) error {
	if s.cache.Revision() == 0 {
		return errors.New("the watch cache is not initialized yet")
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := s.cache.Sync(ctx); err != nil {
		return fmt.Errorf("the store is not responding: %w", err)
	}
	if !s.upkeep.Initialized() {
		return errors.New("the system namespaces and default roles are not created yet")
	}
	return nil
}
