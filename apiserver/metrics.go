package apiserver

import (
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/registry"
	"github.com/xebec-io/xebec/apiserver/rest"
)

// metrics have the names and labels that dashboards know from kube-apiserver.
type metrics struct {
	foreign     func(path string) bool // another API server answers it
	table       *registry.Table
	requests    *prometheus.CounterVec
	duration    *prometheus.HistogramVec
	inFlight    *prometheus.GaugeVec
	longRunning *prometheus.GaugeVec
}

func newMetrics(r prometheus.Registerer, table *registry.Table, foreign func(path string) bool) *metrics {
	m := &metrics{
		table: table, foreign: foreign,
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_request_total",
			Help: "Requests, by verb, group, version, resource, scope and HTTP code.",
		}, []string{"verb", "group", "version", "resource", "subresource", "scope", "component", "code"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "apiserver_request_duration_seconds",
			Help:    "Time to answer, by verb, group, version, resource and scope. Watches do not count.",
			Buckets: []float64{.001, .005, .01, .025, .05, .1, .2, .4, .6, .8, 1, 1.5, 2, 3, 5, 10, 30, 60},
		}, []string{"verb", "group", "version", "resource", "subresource", "scope", "component"}),
		inFlight: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "apiserver_current_inflight_requests",
			Help: "Requests being answered now, by kind: readOnly or mutating.",
		}, []string{"request_kind"}),
		longRunning: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "apiserver_longrunning_requests",
			Help: "Watches and other streams that are open now.",
		}, []string{"verb", "group", "version", "resource", "subresource", "scope", "component"}),
	}
	r.MustRegister(m.requests, m.duration, m.inFlight, m.longRunning)
	return m
}

// objectCounts reports how many objects of each resource there are.
type objectCounts struct{ *Server }

var objectsMetric = prometheus.NewDesc("apiserver_resource_objects", "Objects that are stored, by group and resource.", []string{"group", "resource"}, nil)

// Describe implements prometheus.Collector.
func (objectCounts) Describe(to chan<- *prometheus.Desc) { to <- objectsMetric }

// Collect implements prometheus.Collector.
func (c objectCounts) Collect(to chan<- prometheus.Metric) {
	view := c.table.View()
	for _, row := range view.Rows {
		if view.Named(schema.GroupResource{Group: row.Group, Resource: row.Name}) != row {
			continue // another version of what was counted
		}
		if kind := c.cache.Kind(row); kind != nil {
			to <- prometheus.MustNewConstMetric(objectsMetric, prometheus.GaugeValue, float64(kind.Len()), row.Group, row.Name)
		}
	}
}

// observe counts requests and measures how long they take.
func (m *metrics) observe(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := &answer{ResponseWriter: w}
		path, ok := rest.ParsePath(r.URL.Path)
		resource, subresource := path.Resource, path.Subresource
		if ok && !m.served(&path) {
			ok, resource, subresource = m.foreign(r.URL.Path), "", "" // which of those names exist only the other server knows
		}
		if !ok {
			next.ServeHTTP(answer, r)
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
		begin := time.Now()
		if path.Streams(r) {
			open := m.longRunning.WithLabelValues(labels...)
			open.Inc()
			defer open.Dec()
		} else {
			now := m.inFlight.WithLabelValues(requestKind(r))
			now.Inc()
			defer now.Dec()
		}
		next.ServeHTTP(answer, r)
		m.requests.WithLabelValues(append(labels, strconv.Itoa(max(answer.code, http.StatusOK)))...).Inc()
		if !path.Streams(r) {
			m.duration.WithLabelValues(labels...).Observe(time.Since(begin).Seconds())
		}
	})
}

// served reports whether a path names a resource that there is. Anybody can make up names, also without credentials: those must not become labels.
func (m *metrics) served(p *rest.Path) bool {
	row := m.table.View().Resource(schema.GroupVersionResource{Group: p.Group, Version: p.Version, Resource: p.Resource})
	if row == nil {
		return false
	}
	switch p.Subresource {
	case "", "status", "scale", "finalize":
		return true
	}
	return row.Part(p.Subresource) != nil || slices.ContainsFunc(row.Actions, func(a registry.Action) bool { return a.Name == p.Subresource })
}

// requestKind is Kubernetes' name of what a request does to the objects.
func requestKind(r *http.Request) string {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return "readOnly"
	}
	return "mutating"
}

// metricVerb is Kubernetes' name of a verb in metrics.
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

// answer remembers whether an answer has begun, and with which status code.
type answer struct {
	http.ResponseWriter
	code int // 0: not yet
}

func (a *answer) WriteHeader(code int) {
	if a.code == 0 {
		a.code = code
	}
	a.ResponseWriter.WriteHeader(code)
}

func (a *answer) Write(b []byte) (int, error) {
	if a.code == 0 {
		a.code = http.StatusOK
	}
	return a.ResponseWriter.Write(b)
}

// Unwrap lets http.ResponseController reach what the connection can do.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }
