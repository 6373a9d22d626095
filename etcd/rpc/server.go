package rpc

import (
	"cmp"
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
	"github.com/xebec-io/xebec/internal/loglimit"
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
	waiters streams // the calls that wait for a lock or an election
	metrics *metrics
	slow    chan slowCall // to be logged

	rejections *loglimit.Logger // for rejected HTTP requests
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
	s := &Server{cfg: cfg, metrics: metrics, slow: make(chan slowCall, 64), rejections: loglimit.New(cfg.Logger)}
	for _, service := range s.services() {
		metrics.addService(service.desc)
	}
	metrics.addService(s.followService())
	metrics.addService(&grpc_health_v1.Health_ServiceDesc)
	return s, nil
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
	var server grpcServer
	if s.cfg.GRPCGo {
		server = s.newGRPC()
	} else {
		server = s.newWire()
	}
	group, ctx := errgroup.WithContext(ctx)
	for _, port := range s.cfg.Ports {
		s.servePort(ctx, group, port, server)
	}
	group.Go(func() error { return s.watchLeader(ctx) })
	group.Go(func() error { return s.logSlowCalls(ctx) })
	group.Go(func() error {
		<-ctx.Done()
		s.streams.stop()
		return nil
	})
	return group.Wait()
}

// servePort starts the goroutines that serve a port until ctx is cancelled.
func (s *Server) servePort(ctx context.Context, group *errgroup.Group, port Port, server grpcServer) {
	serves := cmp.Or(port.Serves, GRPC|HTTP)
	route := switchboard.HTTP2ByRequest
	switch {
	case serves&GRPC == 0:
		route = switchboard.HTTP2ToHTTP
	case serves == GRPC:
		route = switchboard.HTTP2ToOther
	}
	board := switchboard.NewBoard(switchboard.Config{
		Ports: []switchboard.Port{{Listener: counted{port.Listener, s.metrics}, TLS: port.TLS, Plain: port.Plain}},
		HTTP2: route, Logger: s.cfg.Logger,
	})
	group.Go(func() error { return board.Run(ctx) })
	if serves&GRPC == 0 {
		board.Other().Close()
	} else {
		group.Go(func() error { return server.Run(ctx, board.Other()) })
	}
	if serves == GRPC {
		board.HTTP().Close()
	} else {
		group.Go(func() error { return s.serveHTTP(ctx, board.HTTP(), serves) })
	}
}

// serveHTTP serves until ctx is cancelled, and then gives active requests stopTime to finish.
func (s *Server) serveHTTP(ctx context.Context, l net.Listener, serves Protocols) error {
	requests, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	server := s.newHTTP(requests, serves)
	defer server.Close()
	// The switchboard closes the listener when ctx is cancelled.
	if err := server.Serve(l); ctx.Err() == nil {
		return fmt.Errorf("serve HTTP: %w", err)
	}
	defer time.AfterFunc(stopTime, cancel).Stop()
	_ = server.Shutdown(requests) // after a timeout, Close ends the remaining requests
	return nil
}

// register adds all services to a server.
func (s *Server) register(server grpc.ServiceRegistrar) {
	for _, service := range s.services() {
		server.RegisterService(service.desc, service.handler)
	}
	server.RegisterService(s.followService(), nil)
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
			open: s.metrics.watchStreams,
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
