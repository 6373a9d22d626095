// Package audit records requests and their outcomes as audit.k8s.io/v1 events, according to an
// audit policy.
//
// An [Auditor] sees every request after authentication. It looks up the request's audit level in
// the policy and puts a [Record] into the request's context, to which later handlers add details.
// At each audit stage the record is encoded once as an event and sent to every backend: a log file,
// a webhook, or both.
//
// In blocking mode a request waits until its event is delivered. In batch mode events go into a
// bounded buffer; events that do not fit are dropped and counted.
package audit

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/apis/audit"

	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/internal/park"
)

// Config holds the settings of kube-apiserver's --audit-* flags.
type Config struct {
	PolicyFile string
	// DefaultPolicy is the text of the policy that applies without a PolicyFile.
	DefaultPolicy string
	Log           Log
	Webhook       Webhook

	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// HasPolicy reports whether requests are audited.
func (c Config) HasPolicy() bool { return c.PolicyFile != "" || c.DefaultPolicy != "" }

// Request holds the attributes that the policy matches.
type Request struct {
	authz.Attributes
	Version     string // the API version in the request's path
	LongRunning bool   // a watch, exec or similar
}

// Auditor records audit events for requests.
type Auditor struct {
	policy   *policy
	backends []*backend
	metrics  *metrics
	logger   *slog.Logger
	// describe returns the attributes of a request.
	describe func(*http.Request) Request
}

// New reads the policy and opens the backends. Backends in batch mode deliver only while Run runs.
func New(c Config, describe func(*http.Request) Request) (*Auditor, error) {
	p, err := readPolicy(c)
	if err != nil {
		return nil, fmt.Errorf("--audit-policy-file: %w", err)
	}
	a := &Auditor{policy: p, metrics: newMetrics(c.Metrics), logger: c.Logger, describe: describe}
	if c.Log.Path != "" {
		o, err := a.openLog(c.Log)
		if err != nil {
			return nil, fmt.Errorf("--audit-log-path: %w", err)
		}
		a.backends = append(a.backends, o)
	}
	if c.Webhook.ConfigFile != "" {
		o, err := a.openWebhook(c.Webhook)
		if err != nil {
			return nil, fmt.Errorf("--audit-webhook-config-file: %w", err)
		}
		a.backends = append(a.backends, o)
	}
	return a, nil
}

// Run delivers buffered events until ctx ends, and then flushes the rest.
func (a *Auditor) Run(ctx context.Context) error {
	var g errgroup.Group
	for _, o := range a.backends {
		g.Go(func() error { return o.run(ctx) })
	}
	return g.Wait()
}

// Observe is the audit filter: it records the events of the requests that next handles.
func (a *Auditor) Observe(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		record, streams := a.begin(r)
		if record == nil {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set(audit.HeaderAuditID, string(record.event.AuditID))
		if !record.emit(audit.StageRequestReceived) {
			a.metrics.rejected.Inc()
			http.Error(w, fmt.Sprintf("Internal Server Error: %q: failed to store audit event", r.RequestURI), http.StatusInternalServerError)
			return
		}
		response := &responseWriter{ResponseWriter: w, record: record, streams: streams}
		defer func() {
			if p := recover(); p != nil {
				record.Status(&metav1.Status{
					Status: metav1.StatusFailure, Code: http.StatusInternalServerError, Reason: metav1.StatusReasonInternalError, Message: fmt.Sprintf("APIServer panic'd: %v", p),
				})
				record.emit(audit.StagePanic)
				panic(p)
			}
			if !response.begun {
				record.Status(&metav1.Status{Status: metav1.StatusSuccess, Code: http.StatusOK, Message: "Connection closed early"})
				if streams {
					record.emit(audit.StageResponseStarted)
				}
			}
			park.AtEnd(r, func() { record.emit(audit.StageResponseComplete) })
		}()
		next.ServeHTTP(response, r.WithContext(context.WithValue(r.Context(), contextKey{}, record)))
	})
}

// ObserveRefusal records one event for each request that fails authentication. reject is the
// handler that rejects such requests.
func (a *Auditor) ObserveRefusal(reject http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if record, _ := a.begin(r); record != nil {
			record.Status(&metav1.Status{Message: attempted(r)})
			w = &responseWriter{ResponseWriter: w, record: record, streams: true}
		}
		reject.ServeHTTP(w, r)
	})
}

func (a *Auditor) begin(r *http.Request) (record *Record, streams bool) {
	what := a.describe(r)
	rule := a.policy.decide(&what)
	a.metrics.levels.WithLabelValues(string(rule.level)).Inc()
	if rule.level == audit.LevelNone {
		return nil, false
	}
	return newRecord(a, r, &what, rule), what.LongRunning
}

// attempted names the kinds of credentials that came with a request.
func attempted(r *http.Request) string {
	var list []string
	if _, _, ok := r.BasicAuth(); ok {
		list = append(list, "basic")
	}
	if kind, _, more := strings.Cut(strings.TrimSpace(r.Header.Get("Authorization")), " "); more && strings.EqualFold(kind, "bearer") {
		list = append(list, "bearer")
	}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		list = append(list, "x509")
	}
	if len(list) == 0 {
		return "Authentication failed, no credentials provided"
	}
	return "Authentication failed, attempted: " + strings.Join(list, ", ")
}

// responseWriter records the status code and the start of the response.
type responseWriter struct {
	http.ResponseWriter
	record  *Record
	streams bool
	begun   bool
}

func (a *responseWriter) begin(code int) {
	if a.begun {
		return
	}
	a.begun = true
	a.record.code(code)
	if a.streams {
		a.record.emit(audit.StageResponseStarted)
	}
}

func (a *responseWriter) WriteHeader(code int) {
	a.begin(code)
	a.ResponseWriter.WriteHeader(code)
}

func (a *responseWriter) Write(b []byte) (int, error) {
	a.begin(http.StatusOK)
	return a.ResponseWriter.Write(b)
}

// Hijack implements http.Hijacker. It records status 101, Switching Protocols.
func (a *responseWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	a.begin(http.StatusSwitchingProtocols)
	return http.NewResponseController(a.ResponseWriter).Hijack()
}

// Unwrap gives http.ResponseController access to the underlying ResponseWriter.
func (a *responseWriter) Unwrap() http.ResponseWriter { return a.ResponseWriter }

type contextKey struct{}

// From returns the record of the context's request, or nil if it is not audited. The methods of a
// nil record do nothing.
func From(ctx context.Context) *Record {
	r, _ := ctx.Value(contextKey{}).(*Record)
	return r
}

var errStopped = errors.New("the audit backend has stopped")

// drainTimeout is how long a backend may take to flush its buffer at shutdown.
const drainTimeout = 5 * time.Second
