// Package logs is the add-on that keeps a node's logs after their pods are gone, searches those of
// all nodes, and forwards them. It runs in one pod per node, and the masters fan searches out.
//
// Its parts meet at the store: collect writes to it, and search and forward read from it.
package logs

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/addons/logs/internal/collect"
	"github.com/xebec-io/xebec/addons/logs/internal/forward"
	"github.com/xebec-io/xebec/addons/logs/internal/search"
	"github.com/xebec-io/xebec/addons/logs/internal/store"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// name is that of the add-on's Service, Lease and pods.
	name       = "xebec-logs"
	apiService = "v1alpha1.logs.xebec.io"

	minFreeBytes = 256 << 20
	trimInterval = 10 * time.Second
)

// Config describes one node's pod.
type Config struct {
	API       *rest.Config
	Namespace string // of the add-on
	Node      string
	// Confined says that the masters call RunSearch. Otherwise every pod does that work too, and can
	// read the logs of all nodes.
	Confined bool

	// Address is the host:port of the API. The pods of all nodes must use the same port.
	Address        string
	MetricsAddress string // host:port of /metrics, in plain HTTP

	PodLogsDir    string
	DataDir       string
	ReceiversFile string // it may be missing
	MaxBytes      int64
	MaxAge        time.Duration

	Logger *slog.Logger
}

// Run runs the add-on until ctx ends. It collects and forwards also while the API server is down.
func Run(ctx context.Context, c Config) (err error) {
	if c.MaxBytes < 1<<20 || c.MaxAge < time.Minute {
		return errors.New("the logs need a size limit of at least 1Mi and an age limit of at least 1m")
	}
	client, meta, err := newClients(c.API)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", c.Address)
	if err != nil {
		return err
	}
	defer listener.Close()
	lines, err := store.Open(store.Config{Dir: c.DataDir, MaxBytes: c.MaxBytes, MaxAge: c.MaxAge, MinFreeBytes: minFreeBytes, Logger: c.Logger})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lines.Close()) }()

	registry := prometheus.NewRegistry()
	size := registerMetrics(registry, lines)
	server := extension.New(extension.Config{Client: client, Namespace: c.Namespace, Name: name, APIServices: []string{apiService}, Confined: c.Confined, Logger: c.Logger})
	handler := search.Handler(search.Config{Extension: server, Metadata: meta, Store: lines, Port: listener.Addr().(*net.TCPAddr).Port})
	files := &collect.Files{Root: c.PodLogsDir, Node: c.Node, Store: lines, Logger: c.Logger}
	events := &collect.Events{Client: client, Node: c.Node, Store: lines, Logger: c.Logger}
	forwarding := forward.Config{File: c.ReceiversFile, Store: lines, Opened: lines.End(), Registry: registry, Logger: c.Logger}
	// Events stay in the API for an hour, so a slow takeover loses none. Every node polls this Lease.
	lease := election.Config{Client: client, Namespace: c.Namespace, Name: name, Identity: c.Node, Timing: election.Timing{Lease: time.Minute, Retry: 15 * time.Second}, Logger: c.Logger}

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return files.Run(ctx) })
	group.Go(func() error { return election.Run(ctx, lease, events.Run) })
	group.Go(func() error { return server.Serve(ctx, listener, handler) })
	group.Go(func() error { return serveMetrics(ctx, c.MetricsAddress, registry) })
	group.Go(func() error { return trim(ctx, lines, size) })
	group.Go(func() error { return forward.Run(ctx, forwarding) })
	return group.Wait()
}

func newClients(api *rest.Config) (kubernetes.Interface, metadata.Interface, error) {
	api = rest.CopyConfig(api)
	api.QPS = -1
	client, err1 := kubernetes.NewForConfig(api)
	meta, err2 := metadata.NewForConfig(api)
	return client, meta, errors.Join(err1, err2)
}

// trim keeps the store within its limits until ctx ends.
func trim(ctx context.Context, lines *store.Store, size prometheus.Gauge) error {
	for first := true; first || wait.For(ctx, trimInterval); first = false {
		if bytes, err := lines.Trim(ctx, time.Now()); err == nil {
			size.Set(float64(bytes))
		} else if ctx.Err() == nil {
			lines.Logger.Warn("deleting old logs failed, will retry", "err", err)
		}
	}
	return nil
}

func serveMetrics(ctx context.Context, address string, registry *prometheus.Registry) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4, DisableCompression: true}))
	server := &http.Server{Addr: address, Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 10 * time.Second}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.ListenAndServe(); ctx.Err() == nil {
		return err
	}
	return nil
}
