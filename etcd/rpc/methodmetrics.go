package rpc

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/xebec-io/xebec/etcd/wire"
)

// methodMetrics holds the series of one gRPC method, so that a successful call looks up no label.
// Those behind functions appear at their first use.
type methodMetrics struct {
	all                 *metrics
	kind, service, name string
	class               string // unary or stream

	started, succeeded, in, out prometheus.Counter
	seconds                     func() prometheus.Observer
	request, readOnly           requestSeconds
	unknownClients              func() prometheus.Counter
	clients                     [10]func() prometheus.Counter // of the versions 3.0 to 3.9
}

func (m *metrics) addService(desc *grpc.ServiceDesc) {
	for _, d := range desc.Methods {
		m.addMethod("unary", "unary", desc.ServiceName, d.MethodName)
	}
	for _, d := range desc.Streams {
		kind := "server_stream"
		if d.ClientStreams {
			kind = "bidi_stream"
		}
		m.addMethod("stream", kind, desc.ServiceName, d.StreamName)
	}
}

func (m *metrics) addMethod(class, kind, service, name string) {
	clients := func(version string) func() prometheus.Counter {
		return sync.OnceValue(func() prometheus.Counter { return m.clients.WithLabelValues(class, version) })
	}
	one := &methodMetrics{
		all: m, class: class, kind: kind, service: service, name: name,
		started: m.started.WithLabelValues(kind, service, name),
		in:      m.messagesIn.WithLabelValues(kind, service, name),
		out:     m.messagesOut.WithLabelValues(kind, service, name),
		seconds: lazyObserver(m.seconds, kind, service, name),
		request: m.request(requestType(service, name)), readOnly: m.request("ReadonlyTxn"), unknownClients: clients(versionLabel("")),
	}
	for minor := range one.clients {
		one.clients[minor] = clients("3." + strconv.Itoa(minor))
	}
	// etcd's dashboard sums over the handled and the failed calls, and a sum of no series is no data.
	one.succeeded = one.handled(codes.OK)
	one.handled(codes.Unavailable)
	m.methods["/"+service+"/"+name] = one
}

func (m *methodMetrics) handled(code codes.Code) prometheus.Counter {
	return m.all.handled.WithLabelValues(m.kind, m.service, m.name, code.String())
}

// client counts a call by the API version that its client reports.
func (m *methodMetrics) client(version string) {
	switch {
	case version == "":
		m.unknownClients().Inc()
	case len(version) == 3 && "3.0" <= version && version <= "3.9":
		m.clients[version[2]-'0']().Inc()
	default:
		m.all.clients.WithLabelValues(m.class, versionLabel(version)).Inc()
	}
}

func (m *methodMetrics) ended(code codes.Code, took time.Duration) {
	if code == codes.OK {
		m.succeeded.Inc()
	} else {
		m.handled(code).Inc()
	}
	if m.all.seconds != nil {
		m.seconds().Observe(took.Seconds())
	}
}

func (m *methodMetrics) endedUnary(request requestSeconds, code codes.Code, took time.Duration) {
	m.ended(code, took)
	m.in.Inc()
	seconds := request.failed
	if code == codes.OK {
		m.out.Inc()
		seconds = request.succeeded
	}
	if seconds != nil {
		seconds().Observe(took.Seconds())
	}
}

// direct records the end of a call on the fast path, which bypasses the interceptors.
func (m *methodMetrics) direct(c *wire.Call, code codes.Code, took time.Duration) {
	m.client(c.Metadata(rpctypes.MetadataClientAPIVersionKey))
	if m.class == "stream" {
		m.ended(code, took)
		return
	}
	// A client cancels a call at its deadline, a little before the server would notice that.
	if limit, ok := c.Timeout(); ok && code == codes.Canceled && took > limit-limit/10 {
		code = codes.DeadlineExceeded
	}
	m.started.Inc()
	m.endedUnary(m.request, code, took)
}

func (m *methodMetrics) unary(ctx context.Context, req any, handler grpc.UnaryHandler) (any, error) {
	m.started.Inc()
	m.client(clientVersion(ctx))
	request, began := m.request, time.Now()
	if txn, ok := req.(*pb.TxnRequest); ok && onlyRanges(txn) {
		request = m.readOnly
	}
	resp, err := handler(ctx, req)
	m.endedUnary(request, status.Code(statusOf(err)), time.Since(began))
	return resp, err
}

// stream records all of a stream but its start.
func (m *methodMetrics) stream(srv any, ss grpc.ServerStream, handler grpc.StreamHandler) error {
	m.client(clientVersion(ss.Context()))
	began := time.Now()
	err := handler(srv, countedStream{ss, m})
	m.ended(status.Code(statusOf(err)), time.Since(began))
	return err
}

// countedStream counts the messages of a stream.
type countedStream struct {
	grpc.ServerStream
	metrics *methodMetrics
}

func (s countedStream) SendMsg(m any) error { return count(s.metrics.out, s.ServerStream.SendMsg(m)) }

func (s countedStream) RecvMsg(m any) error { return count(s.metrics.in, s.ServerStream.RecvMsg(m)) }

func count(successes prometheus.Counter, err error) error {
	if err == nil {
		successes.Inc()
	}
	return err
}

// requestSeconds is one type of etcd_server_request_duration_seconds. The zero value is no type.
type requestSeconds struct{ succeeded, failed func() prometheus.Observer }

func (m *metrics) request(name string) requestSeconds {
	if name == "" {
		return requestSeconds{}
	}
	return requestSeconds{lazyObserver(m.requestSeconds, name, "true"), lazyObserver(m.requestSeconds, name, "false")}
}

func lazyObserver(v *prometheus.HistogramVec, labels ...string) func() prometheus.Observer {
	return sync.OnceValue(func() prometheus.Observer { return v.WithLabelValues(labels...) })
}

// requestType returns etcd's name for the requests of a method, or "" if it does not time them.
func requestType(service, method string) string {
	switch method {
	case "Range", "Put", "DeleteRange", "Txn", "LeaseGrant", "LeaseRevoke", "Alarm":
		return method
	case "Compact":
		return "Compaction"
	}
	if service == pb.Auth_ServiceDesc.ServiceName {
		return "Auth" + strings.TrimPrefix(method, "Auth")
	}
	return ""
}

func clientVersion(ctx context.Context) string {
	if v := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey); len(v) > 0 {
		return v[0]
	}
	return ""
}

// versionLabel returns the label for the API version that an etcd client reports. The value is
// untrusted, so only strings that look like a version get their own time series.
func versionLabel(v string) string {
	if v == "" || len(v) > 8 || strings.Trim(v, "0123456789.") != "" {
		return "unknown"
	}
	return v
}
