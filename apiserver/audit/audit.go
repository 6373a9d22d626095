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
)

// Config is what kube-apiserver's flags --audit-* say.
type Config struct {
	PolicyFile string
	Log        Log
	Webhook    Webhook

	Logger  *slog.Logger
	Metrics prometheus.Registerer
}

// Request is what the policy decides by.
type Request struct {
	authz.Attributes
	Version     string // of the API group
	LongRunning bool   // its answer lasts as long as the client wants
}

// Auditor writes events about requests.
type Auditor struct {
	policy  *policy
	outputs []*output
	metrics *metrics
	logger  *slog.Logger
	// describe tells what a request is about.
	describe func(*http.Request) Request
}

// New reads the policy and opens the outputs. Run carries out what they do later.
func New(c Config, describe func(*http.Request) Request) (*Auditor, error) {
	p, err := readPolicy(c.PolicyFile, c.Logger)
	if err != nil {
		return nil, fmt.Errorf("--audit-policy-file: %w", err)
	}
	a := &Auditor{policy: p, metrics: newMetrics(c.Metrics), logger: c.Logger, describe: describe}
	if c.Log.Path != "" {
		o, err := a.openLog(c.Log)
		if err != nil {
			return nil, fmt.Errorf("--audit-log-path: %w", err)
		}
		a.outputs = append(a.outputs, o)
	}
	if c.Webhook.ConfigFile != "" {
		o, err := a.openWebhook(c.Webhook)
		if err != nil {
			return nil, fmt.Errorf("--audit-webhook-config-file: %w", err)
		}
		a.outputs = append(a.outputs, o)
	}
	return a, nil
}

// Run sends what is queued until ctx ends, and then the rest.
func (a *Auditor) Run(ctx context.Context) error {
	var g errgroup.Group
	for _, o := range a.outputs {
		g.Go(func() error { return o.run(ctx) })
	}
	return g.Wait()
}

// Observe writes the events of the requests that next answers.
func (a *Auditor) Observe(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		record, streams := a.begin(r)
		if record == nil {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set(audit.HeaderAuditID, string(record.event.AuditID))
		if !record.tell(audit.StageRequestReceived) {
			a.metrics.rejected.Inc()
			http.Error(w, fmt.Sprintf("Internal Server Error: %q: failed to store audit event", r.RequestURI), http.StatusInternalServerError)
			return
		}
		answer := &answer{ResponseWriter: w, record: record, streams: streams}
		defer func() {
			if p := recover(); p != nil {
				record.Status(&metav1.Status{
					Status: metav1.StatusFailure, Code: http.StatusInternalServerError, Reason: metav1.StatusReasonInternalError, Message: fmt.Sprintf("APIServer panic'd: %v", p),
				})
				record.tell(audit.StagePanic)
				panic(p)
			}
			if !answer.begun {
				record.Status(&metav1.Status{Status: metav1.StatusSuccess, Code: http.StatusOK, Message: "Connection closed early"})
				if streams {
					record.tell(audit.StageResponseStarted)
				}
			}
			record.tell(audit.StageResponseComplete)
		}()
		next.ServeHTTP(answer, r.WithContext(context.WithValue(r.Context(), contextKey{}, record)))
	})
}

// ObserveRefusal writes one event of each request that refuse answers, because its credentials are not valid.
func (a *Auditor) ObserveRefusal(refuse http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if record, _ := a.begin(r); record != nil {
			record.Status(&metav1.Status{Message: attempted(r)})
			w = &answer{ResponseWriter: w, record: record, streams: true}
		}
		refuse.ServeHTTP(w, r)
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

// answer tells a record when the answer begins, and how.
type answer struct {
	http.ResponseWriter
	record  *Record
	streams bool
	begun   bool
}

func (a *answer) begin(code int) {
	if a.begun {
		return
	}
	a.begun = true
	a.record.code(code)
	if a.streams {
		a.record.tell(audit.StageResponseStarted)
	}
}

func (a *answer) WriteHeader(code int) {
	a.begin(code)
	a.ResponseWriter.WriteHeader(code)
}

func (a *answer) Write(b []byte) (int, error) {
	a.begin(http.StatusOK)
	return a.ResponseWriter.Write(b)
}

// Hijack implements http.Hijacker: the protocol changes.
func (a *answer) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	a.begin(http.StatusSwitchingProtocols)
	return http.NewResponseController(a.ResponseWriter).Hijack()
}

// Unwrap lets http.ResponseController reach what the connection can do.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }

type contextKey struct{}

// From returns the record of the request that a context belongs to, or nil if it is not audited. All methods of a nil record do nothing.
func From(ctx context.Context) *Record {
	r, _ := ctx.Value(contextKey{}).(*Record)
	return r
}

var errStopped = errors.New("the output was stopped")

// drain is how long an output may take for what is queued at the end.
const drain = 5 * time.Second
