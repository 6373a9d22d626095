package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/switchboard"
)

// Config configures a Server.
type Config struct {
	Member *etcd.Member
	Ports  []Port // Run closes them
	// CommonNames authenticates a client without a token by its certificate's common name, like
	// etcd's --client-cert-auth.
	CommonNames bool

	// GRPCGo uses grpc-go's server instead of package wire. For clients, only the speed differs.
	GRPCGo bool

	MaxTxnOps        int           // operations in one list of a transaction; default 128
	ProgressInterval time.Duration // between progress notifications; default 10 minutes

	MaxStreams uint32    // concurrent calls per connection; default 16384, unlimited with grpc-go
	Keepalive  Keepalive // of gRPC connections

	Origins   []string // the CORS allowlist; none or "*": all
	Hosts     []string // the Host header allowlist for ports without TLS; none or "*": all
	Profiling bool     // serve /debug/pprof/
	NoGateway bool     // disable the JSON gateway

	SlowCall time.Duration // a call that takes longer is logged; default 300 ms

	Logger     *slog.Logger
	Registerer prometheus.Registerer
	Gatherer   prometheus.Gatherer // the source of /metrics; nil: no /metrics
	Histograms bool                // also export latency histograms per method
}

// Port is a listener for clients.
type Port struct {
	net.Listener
	TLS    *tls.Config // nil: connections are not encrypted
	Plain  bool        // with TLS: also accept plaintext connections
	Serves Protocols   // 0: gRPC and HTTP
}

// Protocols is the set of protocols that a Port serves.
type Protocols uint8

const (
	GRPC     Protocols = 1 << iota
	HTTP               // with the JSON gateway
	Monitors           // only health and metrics, over HTTP
)

// Keepalive configures gRPC keepalive pings.
type Keepalive struct {
	MinTime  time.Duration // clients that ping more often are disconnected; default 5 seconds
	Interval time.Duration // between pings on an idle connection; default 2 hours, negative: none
	Timeout  time.Duration // time to wait for a ping's acknowledgement; default 20 seconds
}

const (
	defaultMaxTxnOps        = 128
	defaultProgressInterval = 10 * time.Minute
	minProgressInterval     = 100 * time.Millisecond
	defaultSlowCall         = 300 * time.Millisecond
	// overhead is how far a message may exceed the request size limit, as in etcd.
	overhead = 512 << 10
	// stopTime is the grace period for active calls at shutdown.
	stopTime = 5 * time.Second
)

// Server serves the clients of one member.
type Server struct {
	cfg     Config
	streams streams
	metrics *metrics
	slow    chan slowCall // to be logged
}

// New validates the configuration. It starts no goroutines.
func New(cfg Config) (*Server, error) {
	if cfg.Member == nil || len(cfg.Ports) == 0 {
		return nil, errors.New("serve clients: a member and a port are needed")
	}
	if cfg.MaxTxnOps <= 0 {
		cfg.MaxTxnOps = defaultMaxTxnOps
	}
	if cfg.ProgressInterval <= 0 {
		cfg.ProgressInterval = defaultProgressInterval
	}
	cfg.ProgressInterval = max(cfg.ProgressInterval, minProgressInterval)
	cfg.Keepalive.setDefaults()
	if cfg.SlowCall <= 0 {
		cfg.SlowCall = defaultSlowCall
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	metrics, err := newMetrics(cfg.Registerer, cfg.Histograms)
	if err != nil {
		return nil, err
	}
	return &Server{cfg: cfg, metrics: metrics, slow: make(chan slowCall, 64)}, nil
}

func (k *Keepalive) setDefaults() {
	if k.MinTime == 0 {
		k.MinTime = 5 * time.Second
	}
	switch {
	case k.Interval == 0:
		k.Interval = 2 * time.Hour
	case k.Interval < 0:
		k.Interval = math.MaxInt64
	}
	if k.Timeout <= 0 {
		k.Timeout = 20 * time.Second
	}
}

// Run serves until ctx is cancelled. It then rejects new calls, cancels the streams, and gives
// other calls stopTime to finish.
func (s *Server) Run(ctx context.Context) error {
	server := s.newWire()
	if s.cfg.GRPCGo {
		server = s.newGRPC()
	}
	web, monitors := s.newHTTP(false), s.newHTTP(true)

	// Cancelling ctx closes the ports and then stops the servers.
	group, ctx := errgroup.WithContext(ctx)
	serve := func(what string, serve func(net.Listener) error, l net.Listener) {
		group.Go(func() error {
			if err := serve(l); err != nil && ctx.Err() == nil {
				return fmt.Errorf("serve %s: %w", what, err)
			}
			return nil
		})
	}
	for _, port := range s.cfg.Ports {
		board := switchboard.New([]net.Listener{counted{port.Listener, s.metrics}}, port.TLS)
		if port.TLS != nil && port.Plain {
			board.AcceptPlain()
		}
		group.Go(func() error { return board.Run(ctx) })
		if port.Serves == 0 {
			port.Serves = GRPC | HTTP
		}
		if port.Serves&GRPC != 0 {
			group.Go(func() error { return server.Run(ctx, board.Other()) })
		} else {
			board.Other().Close() // this also closes gRPC connections to the port
		}
		switch {
		case port.Serves&HTTP != 0:
			serve("HTTP", web.Serve, board.HTTP())
		case port.Serves&Monitors != 0:
			serve("monitors", monitors.Serve, board.HTTP())
		default:
			board.HTTP().Close()
		}
	}
	group.Go(func() error { return s.watchLeader(ctx) })
	group.Go(func() error { return s.logSlowCalls(ctx) })
	group.Go(func() error {
		<-ctx.Done()
		s.streams.stop()
		return errors.Join(web.Close(), monitors.Close())
	})
	return group.Wait()
}

// register adds all services to a server.
func (s *Server) register(server grpc.ServiceRegistrar) {
	for _, service := range s.services() {
		server.RegisterService(service.desc, service.handler)
	}
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
}

// service is one of etcd's gRPC services.
type service struct {
	desc    *grpc.ServiceDesc
	handler any // nil if desc's handlers are already bound
}

// services returns all services. The JSON gateway uses them too.
func (s *Server) services() []service {
	m := s.cfg.Member
	return []service{
		{&pb.KV_ServiceDesc, &kvService{member: m, maxOps: s.cfg.MaxTxnOps}},
		{&pb.Watch_ServiceDesc, &watchService{
			member: m, progressInterval: s.cfg.ProgressInterval, maxResponse: m.MaxRequestBytes() + overhead,
		}},
		{&pb.Lease_ServiceDesc, &leaseService{member: m}},
		{&pb.Cluster_ServiceDesc, &clusterService{member: m}},
		{&pb.Maintenance_ServiceDesc, &maintenanceService{member: m, logger: s.cfg.Logger}},
		{&pb.Auth_ServiceDesc, &authService{member: m}},
		{desc: (&lockService{member: m}).desc()},
		{desc: (&electionService{member: m}).desc()},
	}
}

// header returns the response header. A revision of 0 omits that field.
func header(m *etcd.Member, revision kv.Revision) *pb.ResponseHeader {
	return &pb.ResponseHeader{
		ClusterId: m.ClusterID(),
		MemberId:  m.ID(),
		Revision:  int64(revision),
		RaftTerm:  m.Leadership().Term,
	}
}

// received is what a stream's Recv returned.
type received[T any] struct {
	message T
	err     error
}

// receive reads a stream in its own goroutine, because Recv cannot be used in a select. The
// goroutine ends with the stream, that is, when its handler returns.
func receive[T any](ctx context.Context, recv func() (T, error)) <-chan received[T] {
	out := make(chan received[T])
	go func() {
		for {
			message, err := recv()
			select {
			case out <- received[T]{message, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return out
}
