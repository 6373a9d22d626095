// Package master is what runs on a master: a member of the store, the API server on it, and the controllers and the scheduler, of
// which one master at a time has the active ones. They are one process and reach one another by function calls.
//
// Run stops them from the top down: the API server lets go of its clients first, the member hands leadership on last.
package master

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/apiserver/aggregation"
	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/h2"
	"github.com/xebec-io/xebec/apiserver/oidc"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/controllers"
	"github.com/xebec-io/xebec/etcd"
	etcdclient "github.com/xebec-io/xebec/etcd/client"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/token"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/scheduler"
)

// Config is what a master needs to know.
type Config struct {
	Name    string
	DataDir string
	// CertDir has ca (its key is for certificates that are asked for by the API; without it those are not signed), apiserver, kubelet-client, front-proxy-ca.crt, front-proxy-client, store-ca.crt, store and service-account (.crt and .key each).
	CertDir string
	Address netip.Addr // where other hosts reach this one

	APIPort, PeerPort, ClientPort uint16

	InitialCluster string // the store's first members, in the form of etcd's flag
	ClusterToken   string
	// Join has peer URLs of masters of a running cluster that this one joins instead. It gets a vote when that helps.
	Join         []string
	ReplaceAfter time.Duration // a master whose store did not answer for so long gives its vote to a standby; 0: 5 minutes

	// Etcd names servers of the etcd API that are used in place of a member of its own. Nil: none.
	Etcd *clientv3.Config

	Backup *backup.Config // where the store is archived, without the source; nil: nowhere

	PodRange, ServiceRange netip.Prefix
	Issuer                 string // of service account tokens
	KeysURL                string // where others are told to find their keys; empty: at this master
	TokenFile              string // users with tokens of their own; empty: none
	// Files are used in place of those in CertDir.
	Files Files
	// Bind is where the API listens. Zero: everywhere.
	Bind       netip.Addr
	TLSMin     uint16   // 0: TLS 1.2
	TLSCiphers []uint16 // nil: Go's choice
	NodePorts  registry.PortRange
	Plugins    admission.Plugins
	Seats      int          // requests that are answered at the same time; 0: 600
	Audit      audit.Config // which requests are written down
	// CompactEvery is how far the history of the store reaches back at least. 0: five minutes.
	CompactEvery time.Duration
	Profiling    bool // the API serves /debug/pprof/
	// RequestTimeout is how long a client has to send a request and read the answer. 0: a minute.
	RequestTimeout time.Duration
	// RoutePods keeps routes to the pods of all nodes in this host's kernel, for webhooks, other API servers and the proxy.
	RoutePods bool
	// WithoutControllers and WithoutScheduler leave their work to others.
	WithoutControllers, WithoutScheduler bool
	// EncryptionFile says which kinds of objects are stored encrypted, and how. Empty: encryption.yaml in CertDir, as soon as it is there.
	EncryptionFile string
	Access         Access
	ExtendTokens   bool // see apiserver.Config

	Logger *slog.Logger
}

// Files are certificates and keys in PEM, by their paths. An empty one stands in Config.CertDir.
type Files struct {
	ClientCA                           string   // of clients
	TLSCert, TLSKey                    string   // of the API server
	AccountKey                         string   // for service account tokens
	OtherAccountKeys                   []string // whose tokens count too
	KubeletCA, KubeletCert, KubeletKey string   // for the way to kubelets
	ProxyCA, ProxyCert, ProxyKey       string   // for the way to other API servers
}

// file returns a path, or that of a file in CertDir.
func (c Config) file(path, name string) string {
	if path != "" {
		return path
	}
	return filepath.Join(c.CertDir, name)
}

func (c Config) pair(cert, key, name string) (tls.Certificate, error) {
	return tls.LoadX509KeyPair(c.file(cert, name+".crt"), c.file(key, name+".key"))
}

// EncryptionFile is the name in CertDir of the configuration that all masters share, with the keys for what is stored encrypted.
const EncryptionFile = "encryption.yaml"

// Access names others who know users and their rights. The zero value is nobody.
type Access struct {
	OIDC   oidc.Config
	Users  authn.Authenticator                             // is asked last
	Rights func(authz.Attributes) (ok bool, reason string) // decides what no role allows
}

// Run is a master until ctx ends.
func Run(ctx context.Context, c Config) (err error) {
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	if c.Etcd != nil {
		return c.runOnEtcd(ctx, metrics)
	}
	member, store, err := c.openStore(ctx, metrics)
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	defer func() { err = errors.Join(err, member.Close()) }()

	api, err := c.newAPI(member, metrics)
	if err != nil {
		return fmt.Errorf("API server: %w", err)
	}

	// What stands on the member ends before it does.
	below, stopMember := context.WithCancel(context.WithoutCancel(ctx))
	defer stopMember()
	group, above := errgroup.WithContext(ctx)
	memberEnded := make(chan error, 1)
	go func() { memberEnded <- member.Run(below) }()
	group.Go(func() error {
		select {
		case err := <-memberEnded:
			memberEnded <- nil
			if err == nil {
				err = errors.New("it stopped by itself")
			}
			return fmt.Errorf("store: %w", err)
		case <-above.Done():
			return nil
		}
	})
	group.Go(func() error { return store.Run(above) })
	group.Go(func() error { return c.runCluster(above, api) })
	archived := make(chan error, 1)
	archiving, stopArchiving := context.WithCancel(below)
	defer stopArchiving()
	go func() { archived <- c.archive(archiving, member, metrics) }()
	err = group.Wait()
	stopArchiving()
	err = errors.Join(err, <-archived)
	stopMember()
	return errors.Join(err, <-memberEnded)
}

// runOnEtcd is Run for a master without a member.
func (c Config) runOnEtcd(ctx context.Context, metrics *prometheus.Registry) error {
	cfg := *c.Etcd
	// A page of objects is larger than gRPC's usual 4 MiB.
	cfg.DialOptions = []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))}
	cfg.DialKeepAliveTime, cfg.DialKeepAliveTimeout = 30*time.Second, 10*time.Second
	cfg.Logger = zap.NewNop() // who calls tells of its errors
	remote, err := clientv3.New(cfg)
	if err != nil {
		return fmt.Errorf("connect to etcd: %w", err)
	}
	defer remote.Close()
	// A watch that waits for a server ends only with the client.
	const farewell = 5 * time.Second
	defer context.AfterFunc(ctx, func() { time.AfterFunc(farewell, func() { remote.Watcher.Close() }) })()
	api, err := c.newAPI(etcdclient.New(remote), metrics)
	if err != nil {
		return fmt.Errorf("API server: %w", err)
	}
	return c.runCluster(ctx, api)
}

// runCluster runs what stands on the store until ctx ends.
func (c Config) runCluster(ctx context.Context, a *api) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return a.run(ctx) })
	if c.RoutePods {
		group.Go(func() error { return c.routePods(ctx, a) })
	}
	if !c.WithoutControllers {
		group.Go(func() error { return c.runControllers(ctx, a) })
	}
	if !c.WithoutScheduler {
		group.Go(func() error { return c.runScheduler(ctx, a) })
	}
	return group.Wait()
}

// openStore opens this master's member, and the etcd API on it for operators.
func (c Config) openStore(ctx context.Context, metrics *prometheus.Registry) (*etcd.Member, *rpc.Server, error) {
	pool, err := pki.ReadPool(filepath.Join(c.CertDir, "store-ca.crt"))
	if err != nil {
		return nil, nil, err
	}
	own, err := pki.ReadTLS(c.CertDir, "store")
	if err != nil {
		return nil, nil, err
	}
	server := &tls.Config{Certificates: []tls.Certificate{own}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS12}

	peers, err := c.listen(c.PeerPort)
	if err != nil {
		return nil, nil, err
	}
	clients, err := c.listen(c.ClientPort)
	if err != nil {
		return nil, nil, errors.Join(err, peers.Close())
	}
	member, err := etcd.Open(ctx, etcd.Config{
		Name: c.Name, DataDir: filepath.Join(c.DataDir, "store"),
		InitialCluster: c.InitialCluster, ClusterToken: c.ClusterToken, JoinURLs: c.Join,
		Autopilot: true, ReplaceAfter: c.ReplaceAfter,
		PeerURLs: []string{c.url(c.PeerPort)}, ClientURLs: []string{c.url(c.ClientPort)},
		PeerListeners: []net.Listener{peers},
		PeerTLS:       server,
		PeerClientTLS: &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: pool, MinVersion: tls.VersionTLS12},
		Logger:        c.Logger, Registerer: metrics,
	})
	if err != nil {
		return nil, nil, errors.Join(err, clients.Close())
	}
	rpcs, err := rpc.New(rpc.Config{
		Member: member, Ports: []rpc.Port{{Listener: clients, TLS: server}}, Logger: c.Logger, Registerer: metrics, Gatherer: metrics,
	})
	if err != nil {
		return nil, nil, errors.Join(err, clients.Close(), member.Close())
	}
	return member, rpcs, nil
}

// archive backs the store up until ctx ends, and then what was written last.
func (c Config) archive(ctx context.Context, member *etcd.Member, metrics *prometheus.Registry) error {
	if c.Backup == nil {
		return nil
	}
	cfg := *c.Backup
	cfg.Source, cfg.Logger, cfg.Registerer = member, c.Logger, metrics
	return backup.New(cfg).Run(ctx)
}

func (c Config) url(port uint16) string {
	return "https://" + netip.AddrPortFrom(c.Address, port).String()
}

func (c Config) listen(port uint16) (net.Listener, error) {
	return net.Listen("tcp", fmt.Sprintf(":%d", port))
}

// api is the API server with what it listens on.
type api struct {
	*apiserver.Server
	listener net.Listener
	tls      *tls.Config
	log      *slog.Logger
	metrics  *prometheus.Registry
	own      func() (*kubernetes.Clientset, error) // with which it asks itself
}

func (c Config) newAPI(kv storage.KV, metrics *prometheus.Registry) (*api, error) {
	own, err := c.pair(c.Files.TLSCert, c.Files.TLSKey, "apiserver")
	if err != nil {
		return nil, err
	}
	pool, err := pki.ReadPool(c.file(c.Files.ClientCA, "ca.crt"))
	if err != nil {
		return nil, err
	}
	kubelets, err := c.pair(c.Files.KubeletCert, c.Files.KubeletKey, "kubelet-client")
	if err != nil {
		return nil, err
	}
	kubeletPool, err := pki.ReadPool(c.file(c.Files.KubeletCA, "ca.crt"))
	if err != nil {
		return nil, err
	}
	issuer, err := c.issuer()
	if err != nil {
		return nil, err
	}

	identity, err := c.identity()
	if err != nil {
		return nil, err
	}

	tokens := authn.InProcess // nobody new
	if c.TokenFile != "" {
		if tokens, err = authn.TokenFile(c.TokenFile); err != nil {
			return nil, err
		}
	}

	if c.EncryptionFile == "" {
		c.EncryptionFile = filepath.Join(c.CertDir, EncryptionFile)
	} else if _, err := os.Stat(c.EncryptionFile); err != nil {
		return nil, fmt.Errorf("encryption at rest: %w", err) // who names a file does not want to do without
	}
	foreign, err := oidc.New(c.Access.OIDC, []string{c.Issuer}, nil)
	if err != nil {
		return nil, err
	}
	others := authn.InProcess
	if c.Access.Users != nil {
		others = authn.For(c.Issuer, c.Access.Users)
	}

	a := &api{log: c.Logger, metrics: metrics, tls: &tls.Config{
		Certificates: []tls.Certificate{own}, ClientCAs: pool, ClientAuth: tls.VerifyClientCertIfGiven, MinVersion: max(c.TLSMin, tls.VersionTLS12), CipherSuites: c.TLSCiphers,
	}}
	a.own = sync.OnceValues(func() (*kubernetes.Clientset, error) {
		return kubernetes.NewForConfig(a.as("system:apiserver", authn.Masters))
	})
	alive := func(ctx context.Context, b token.Binding) bool { return a.Alive(ctx, b) } // a has no Server yet
	a.Server, err = apiserver.New(apiserver.Config{
		KV:        kv,
		Resources: registry.All(registry.Options{ServiceRange: c.ServiceRange, NodePorts: c.NodePorts}),

		EncryptionFile: c.EncryptionFile,
		Audit:          c.Audit,
		Seats:          c.Seats,
		CompactEvery:   c.CompactEvery,
		Profiling:      c.Profiling,
		Plugins:        c.Plugins,
		RequestTimeout: c.RequestTimeout,
		ExtendTokens:   c.ExtendTokens,

		Authenticate: authn.First(authn.InProcess, authn.Certificate, authn.ServiceAccount(issuer, alive),
			authn.For(c.Issuer, tokens), authn.For(c.Issuer, authn.Bootstrap(a.systemSecret)), authn.For(c.Issuer, foreign), others),
		Authorize: c.Access.Rights,
		Tokens:    issuer,
		KeysURL:   c.KeysURL,
		Kubelet: &http.Transport{
			TLSClientConfig:     &tls.Config{Certificates: []tls.Certificate{kubelets}, RootCAs: kubeletPool, MinVersion: tls.VersionTLS12},
			DialContext:         (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
			TLSHandshakeTimeout: 5 * time.Second, MaxIdleConnsPerHost: 4, IdleConnTimeout: time.Minute,
		},
		Identity:     identity,
		Address:      netip.AddrPortFrom(c.Address, c.APIPort),
		ServiceRange: c.ServiceRange,
		Logger:       c.Logger, Metrics: metrics,
	})
	if err != nil {
		return nil, err
	}
	if !c.Bind.IsValid() || c.Bind.IsUnspecified() {
		a.listener, err = c.listen(c.APIPort)
		return a, err
	}
	a.listener, err = net.Listen("tcp", netip.AddrPortFrom(c.Bind, c.APIPort).String())
	return a, err
}

func (c Config) issuer() (*token.Issuer, error) {
	var keys [][]byte
	for _, path := range append([]string{c.file(c.Files.AccountKey, "service-account.key")}, c.Files.OtherAccountKeys...) {
		key, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return token.NewIssuer(c.Issuer, keys[0], keys[1:]...)
}

// identity is what other API servers know this one by.
func (c Config) identity() (*aggregation.Identity, error) {
	i := &aggregation.Identity{}
	var err error
	if i.Certificate, err = c.pair(c.Files.ProxyCert, c.Files.ProxyKey, "front-proxy-client"); err != nil {
		return nil, err
	}
	if i.Authority, err = os.ReadFile(c.file(c.Files.ProxyCA, "front-proxy-ca.crt")); err != nil {
		return nil, err
	}
	i.Clients, err = os.ReadFile(c.file(c.Files.ClientCA, "ca.crt"))
	return i, err
}

// as returns how this process reaches its own API as the user.
func (a *api) as(user string, groups ...string) *rest.Config {
	return client.InProcess(a.Handler(), &authn.User{Name: user, Groups: append(groups, authn.Authenticated)})
}

// systemSecret returns a secret of the namespace kube-system, or nil.
func (a *api) systemSecret(ctx context.Context, name string) (*corev1.Secret, error) {
	k, err := a.own()
	if err != nil {
		return nil, err
	}
	s, err := k.CoreV1().Secrets(metav1.NamespaceSystem).Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return s, err
}

// run serves the API until ctx ends; watches get a moment to end by themselves, so that their clients go on at another master without an error.
func (a *api) run(ctx context.Context) error {
	server := &http.Server{
		Handler: a.Handler(), TLSConfig: a.tls,
		ReadHeaderTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 1 << 20,
		ErrorLog: slog.NewLogLogger(a.log.Handler(), slog.LevelDebug),
	}
	auditing, stopAuditing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopAuditing()
	audited := make(chan error, 1)
	go func() { audited <- a.Audit(auditing) }()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return a.Server.Run(ctx) })
	group.Go(func() error { a.keepSmall(ctx); return nil })
	group.Go(func() error {
		if err := h2.ServeTLS(server, a.listener); !errors.Is(err, http.ErrServerClosed) {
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

func (c Config) runControllers(ctx context.Context, a *api) error {
	config := a.as("system:kube-controller-manager")
	k, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	objects, err := metadata.NewForConfig(config)
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(filepath.Join(c.CertDir, "ca.crt"))
	if err != nil {
		return err
	}
	var authority *pki.Authority
	pair, err := pki.Read(c.CertDir, "ca")
	switch {
	case errors.Is(err, os.ErrNotExist):
		c.Logger.Info("certificates that are asked for by the API are not signed: this master does not have the authority's key", "dir", c.CertDir)
	case err != nil:
		return err
	default:
		if authority, err = pki.ParseAuthority(pair); err != nil {
			return err
		}
	}
	return controllers.Run(ctx, controllers.Config{
		Client: k, Metadata: objects, Identity: c.Name, PodCIDR: c.PodRange, CA: ca, Authority: authority, Logger: c.Logger, Registerer: a.metrics,
	})
}

func (c Config) runScheduler(ctx context.Context, a *api) error {
	k, err := kubernetes.NewForConfig(a.as("system:kube-scheduler"))
	if err != nil {
		return err
	}
	return scheduler.Run(ctx, scheduler.Config{Client: k, Identity: c.Name, Logger: c.Logger, Registerer: a.metrics})
}

func (c Config) routePods(ctx context.Context, a *api) error {
	k, err := kubernetes.NewForConfig(a.as("system:kube-proxy"))
	if err != nil {
		return err
	}
	return network.Route(ctx, network.Config{Client: k, PodRange: c.PodRange, Logger: c.Logger})
}
