package apiserver

import (
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/version"

	"github.com/xebec-io/xebec/apiserver/internal/latency"
	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/rest"
	"github.com/xebec-io/xebec/internal/park"
)

// metrics use the names and labels of kube-apiserver, so that existing dashboards work.
type metrics struct {
	aggregated   func(path string) bool // an aggregated API server serves the path
	table        *registry.Table
	requests     *prometheus.CounterVec
	duration     *prometheus.HistogramVec
	sli          *prometheus.HistogramVec
	terminations *prometheus.CounterVec
	certificates prometheus.Histogram
	inFlight     *prometheus.GaugeVec
	longRunning  *prometheus.GaugeVec
}

func newMetrics(r prometheus.Registerer, table *registry.Table, foreign func(path string) bool) *metrics {
	const day = 24 * 3600
	m := &metrics{
		table: table, aggregated: foreign,
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_request_total",
			Help: "Number of API requests, by verb, group, version, resource, scope and HTTP status code.",
		}, []string{"verb", "group", "version", "resource", "subresource", "scope", "component", "code"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "apiserver_request_duration_seconds",
			Help:    "Response latency in seconds of requests that are not long-running, by verb, group, version, resource and scope.",
			Buckets: []float64{.001, .005, .01, .025, .05, .1, .2, .4, .6, .8, 1, 1.5, 2, 3, 5, 10, 30, 60},
		}, []string{"verb", "group", "version", "resource", "subresource", "scope", "component"}),
		// Alerting rules select these buckets by their bounds, so they are kube-apiserver's.
		sli: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "apiserver_request_sli_duration_seconds",
			Help:    "Response latency in seconds, excluding time spent in admission webhooks and in priority and fairness queues.",
			Buckets: []float64{.05, .1, .2, .4, .6, .8, 1, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60},
		}, []string{"verb", "group", "version", "resource", "subresource", "scope", "component"}),
		terminations: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_request_terminations_total",
			Help: "Number of requests that timed out or were rejected by API Priority and Fairness.",
		}, []string{"verb", "group", "version", "resource", "subresource", "scope", "component", "code"}),
		certificates: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "apiserver_client_certificate_expiration_seconds",
			Help:    "Remaining lifetime in seconds of the client certificate presented with each request.",
			Buckets: []float64{0, 1800, 3600, 7200, 6 * 3600, 12 * 3600, day, 2 * day, 4 * day, 7 * day, 30 * day, 90 * day, 180 * day, 360 * day},
		}),
		inFlight: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "apiserver_current_inflight_requests",
			Help: "Number of requests in flight that are not long-running, by kind: readOnly or mutating.",
		}, []string{"request_kind"}),
		longRunning: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "apiserver_longrunning_requests",
			Help: "Number of active long-running requests, such as watches.",
		}, []string{"verb", "group", "version", "resource", "subresource", "scope", "component"}),
	}
	r.MustRegister(m.requests, m.duration, m.sli, m.terminations, m.certificates, m.inFlight, m.longRunning)
	return m
}

// buildInfo is the constant metric whose labels are the server's version.
func buildInfo(v version.Info) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kubernetes_build_info",
		Help: "Always 1. The labels give the Kubernetes version that the API server implements.",
		ConstLabels: prometheus.Labels{
			"major": v.Major, "minor": v.Minor, "git_version": v.GitVersion, "git_commit": v.GitCommit, "git_tree_state": v.GitTreeState,
			"build_date": v.BuildDate, "go_version": v.GoVersion, "compiler": v.Compiler, "platform": v.Platform,
		},
	}, func() float64 { return 1 })
}

// objectCounts reports how many objects of each resource there are.
type objectCounts struct{ *Server }

var objectsMetric = prometheus.NewDesc("apiserver_resource_objects", "Number of stored objects, by group and resource.", []string{"group", "resource"}, nil)

// Describe implements prometheus.Collector.
func (objectCounts) Describe(to chan<- *prometheus.Desc) { to <- objectsMetric }

// Collect implements prometheus.Collector.
func (c objectCounts) Collect(to chan<- prometheus.Metric) {
	view := c.table.View()
	for _, resource := range view.Rows {
		if view.Named(schema.GroupResource{Group: resource.Group, Resource: resource.Name}) != resource {
			continue // another version of a resource that is already counted
		}
		if kind := c.cache.Kind(resource); kind != nil {
			to <- prometheus.MustNewConstMetric(objectsMetric, prometheus.GaugeValue, float64(kind.Len()), resource.Group, resource.Name)
		}
	}
}

// observe counts requests and measures how long they take.
func (m *metrics) observe(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, begin := &statusWriter{ResponseWriter: w}, time.Now()
		if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
			m.certificates.Observe(r.TLS.VerifiedChains[0][0].NotAfter.Sub(begin).Seconds())
		}
		path := rest.PathOf(r)
		var resource, subresource string // only an aggregated server knows which of its names exist
		if path != nil && m.served(path) {
			resource, subresource = path.Resource, path.Subresource
		} else if path == nil || !m.aggregated(r.URL.Path) {
			next.ServeHTTP(response, r)
			return
		}
		scope := "cluster"
		switch {
		case path.Name != "":
			scope = "resource"
		case path.Namespace != "":
			scope = "namespace"
		}
		labels := []string{metricVerb(path.Verb(r)), path.Group, path.Version, resource, subresource, scope, "apiserver"}
		if path.Streams(r) {
			open := m.longRunning.WithLabelValues(labels...)
			open.Inc()
			defer park.AtEnd(r, open.Dec)
			next.ServeHTTP(response, r)
			park.AtEnd(r, func() { m.count(labels, subresource, response.code) })
			return
		}
		now := m.inFlight.WithLabelValues(requestKind(r))
		now.Inc()
		defer now.Dec()
		next.ServeHTTP(response, r)
		m.count(labels, subresource, response.code)
		elapsed := time.Since(begin)
		m.duration.WithLabelValues(labels...).Observe(elapsed.Seconds())
		m.sli.WithLabelValues(labels...).Observe((elapsed - latency.Excluded(r.Context())).Seconds())
	})
}

func (m *metrics) count(labels []string, subresource string, code int) {
	withCode := append(labels, strconv.Itoa(max(code, http.StatusOK)))
	m.requests.WithLabelValues(withCode...).Inc()
	// An eviction's 429 comes from a disruption budget, not from overload.
	if code == http.StatusGatewayTimeout || code == http.StatusTooManyRequests && subresource != "eviction" {
		m.terminations.WithLabelValues(withCode...).Inc()
	}
}

// served reports whether a path names an existing resource. Other names must not become labels,
// because even anonymous clients can make them up.
func (m *metrics) served(p *rest.Path) bool {
	resource := m.table.View().Resource(schema.GroupVersionResource{Group: p.Group, Version: p.Version, Resource: p.Resource})
	if resource == nil {
		return false
	}
	switch p.Subresource {
	case "", "status", "scale", "finalize":
		return true
	}
	return resource.Part(p.Subresource) != nil || slices.ContainsFunc(resource.Actions, func(a registry.Action) bool { return a.Name == p.Subresource })
}

// requestKind returns the value of the request_kind label.
func requestKind(r *http.Request) string {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return "readOnly"
	}
	return "mutating"
}

// metricVerb returns the value of the verb label, as kube-apiserver spells it.
func metricVerb(verb string) string {
	switch verb {
	case "create":
		return "POST"
	case "update":
		return "PUT"
	case "patch":
		return "PATCH"
	case "delete":
		return "DELETE"
	case "deletecollection":
		return "DELETECOLLECTION"
	case "list":
		return "LIST"
	case "watch":
		return "WATCH"
	case "get":
		return "GET"
	}
	return "other"
}

// statusWriter records the status code of a response.
type statusWriter struct {
	http.ResponseWriter
	code int // 0 until the response has begun
}

func (a *statusWriter) WriteHeader(code int) {
	if a.code == 0 {
		a.code = code
	}
	a.ResponseWriter.WriteHeader(code)
}

func (a *statusWriter) Write(b []byte) (int, error) {
	if a.code == 0 {
		a.code = http.StatusOK
	}
	return a.ResponseWriter.Write(b)
}

// Unwrap gives http.ResponseController access to the underlying ResponseWriter.
func (a *statusWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }
