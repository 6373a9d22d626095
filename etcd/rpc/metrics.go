package rpc

import (
	"errors"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/etcd/wire"
	"github.com/xebec-io/xebec/internal/linux/socket"
)

// metrics uses etcd's metric names, so that existing dashboards work.
type metrics struct {
	methods map[string]*methodMetrics // by path; complete before the server runs

	messagesIn, messagesOut *prometheus.CounterVec
	requestSeconds          *prometheus.HistogramVec
	watchStreams            prometheus.Gauge
	started, handled        *prometheus.CounterVec
	seconds                 *prometheus.HistogramVec // nil unless Config.Histograms
	clients                 *prometheus.CounterVec
	received, sent          prometheus.Counter
	healthy, unhealthy      prometheus.Counter
	checks                  *prometheus.GaugeVec
	checksTotal             *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer, histograms bool) (*metrics, error) {
	labels := []string{"grpc_type", "grpc_service", "grpc_method"}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "etcd", Name: name, Help: help})
	}
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	m := &metrics{
		methods:     map[string]*methodMetrics{},
		messagesIn:  counters("grpc_server_msg_received_total", "Number of RPC messages received by the server.", labels...),
		messagesOut: counters("grpc_server_msg_sent_total", "Number of RPC messages sent by the server.", labels...),
		requestSeconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "etcd_server_request_duration_seconds", Help: "Time in seconds to serve a request, by type.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}, []string{"type", "success"}),
		watchStreams: prometheus.NewGauge(prometheus.GaugeOpts{Name: "etcd_debugging_mvcc_watch_stream_total", Help: "Number of open watch streams."}),

		started:   counters("grpc_server_started_total", "Number of RPCs started on the server.", labels...),
		handled:   counters("grpc_server_handled_total", "Number of RPCs completed on the server, by gRPC status code.", append(labels, "grpc_code")...),
		clients:   counters("etcd_server_client_requests_total", "Number of client requests, by type and client API version.", "type", "client_api_version"),
		received:  counter("network_client_grpc_received_bytes_total", "Number of bytes received from clients on all connections."),
		sent:      counter("network_client_grpc_sent_bytes_total", "Number of bytes sent to clients on all connections."),
		healthy:   counter("server_health_success", "Number of successful health checks on /health."),
		unhealthy: counter("server_health_failures", "Number of failed health checks on /health."),
		checks: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "etcd_server_healthcheck", Help: "Result of the last run of each /livez and /readyz check: 1 for success, 0 for failure.",
		}, []string{"type", "name"}),
		checksTotal: counters("etcd_server_healthchecks_total", "Number of runs of each /livez and /readyz check, by result.", "type", "name", "status"),
	}
	all := []prometheus.Collector{
		m.started, m.handled, m.clients, m.received, m.sent, m.healthy, m.unhealthy, m.checks, m.checksTotal,
		m.messagesIn, m.messagesOut, m.requestSeconds, m.watchStreams,
	}
	if histograms {
		m.seconds = prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "grpc_server_handling_seconds", Help: "Time in seconds that the server took to handle an RPC.", Buckets: prometheus.DefBuckets,
		}, labels)
		all = append(all, m.seconds)
	}
	if r == nil {
		return m, nil
	}
	var errs []error
	for _, c := range all {
		errs = append(errs, r.Register(c))
	}
	return m, errors.Join(errs...)
}

func (m *metrics) health(ok bool) {
	if ok {
		m.healthy.Inc()
	} else {
		m.unhealthy.Inc()
	}
}

func (m *metrics) checked(path, name string, ok bool) {
	value, result := 0.0, "error"
	if ok {
		value, result = 1, "success"
	}
	m.checks.WithLabelValues(path, name).Set(value)
	m.checksTotal.WithLabelValues(path, name, result).Inc()
}

// counted counts the bytes of all connections of a listener.
type counted struct {
	net.Listener
	bytes *metrics
}

func (l counted) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &countedConn{socket.Wrap(conn), l.bytes}, nil
}

type countedConn struct {
	net.Conn
	bytes *metrics
}

// NonBlocking gives package wire non-blocking writes to the socket, and still counts the bytes.
func (c *countedConn) NonBlocking() func([]byte) int {
	write := wire.NonBlocking(c.Conn)
	if write == nil {
		return nil
	}
	return func(p []byte) int {
		n := write(p)
		c.bytes.sent.Add(float64(n))
		return n
	}
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bytes.received.Add(float64(n))
	return n, err
}

func (c *countedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.bytes.sent.Add(float64(n))
	return n, err
}
