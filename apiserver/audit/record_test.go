package audit

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/apiserver/codec"
)

// Whatever a request holds, it leaves one short line of JSON with its address and no credential.
func TestEveryRequestLeavesOneLine(t *testing.T) {
	const rules = `
omitStages: [RequestReceived]
rules: [{level: None, users: [probe]}, {level: None, userGroups: [probes]}, {level: RequestResponse}]`
	anna := &authn.User{Name: "anna"}
	for name, tc := range map[string]struct {
		user                  *authn.User
		text, patch, response string
	}{
		"failed authentication":       {},
		"line ends":                   {user: anna, text: "\"}\n{", patch: "{\n}"},
		"a patch that is not UTF-8":   {user: anna, patch: "\"\xff\""},
		"a response that is not JSON": {user: anna, response: "{"},
		"more than a log file holds":  {user: anna, text: strings.Repeat("<", 200_000)},
		"long and anonymous":          {user: authn.Anonymous, text: strings.Repeat("a", 50_000)},
	} {
		t.Run(name, func(t *testing.T) {
			log := Log{Path: filepath.Join(t.TempDir(), "log"), MaxSize: 1, Delivery: Delivery{Mode: Blocking}}
			c := Config{DefaultPolicy: header + rules, Log: log, Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()}
			a, err := New(c, func(*http.Request) Request {
				return Request{Attributes: authz.Attributes{User: tc.user, Verb: tc.text, Resource: "pods", Name: tc.text}}
			})
			if err != nil {
				t.Fatal(err)
			}
			defer a.backends[0].close()
			r := httptest.NewRequest("GET", "/", nil)
			r.URL.RawQuery, r.RemoteAddr = tc.text, "127.0.0.1:1"
			r.Header = http.Header{"Authorization": {"Bearer secret"}, "Audit-Id": {tc.text}, "X-Forwarded-For": {strings.Repeat("::1,", len(tc.text))}}
			observe := a.Observe
			if tc.user == nil {
				observe = a.ObserveRefusal
			}
			observe(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				record := From(r.Context())
				record.SentPatch([]byte(tc.patch))
				record.Answered(codec.JSON, []byte(tc.response))
				record.Status(&metav1.Status{Message: tc.text, Details: &metav1.StatusDetails{Name: tc.text}})
				w.WriteHeader(http.StatusForbidden)
			})).ServeHTTP(httptest.NewRecorder(), r)

			line, _ := os.ReadFile(log.Path)
			var event auditv1.Event
			if err := json.Unmarshal(line, &event); err != nil || !utf8.Valid(line) || strings.Count(string(line), "\n") != 1 ||
				len(line) > 16<<10 || strings.Contains(string(line), "secret") || !slices.Contains(event.SourceIPs, "127.0.0.1") {
				t.Errorf("the log has %d bytes (%v): %.200q", len(line), err, line)
			}
		})
	}
}

func TestDeletedLogStartsAnew(t *testing.T) {
	log := Log{Path: filepath.Join(t.TempDir(), "log"), MaxSize: 1, Delivery: Delivery{Mode: Blocking}}
	a, err := New(Config{DefaultPolicy: header + "rules: [{level: Metadata}]", Log: log, Logger: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()},
		func(*http.Request) Request { return Request{} })
	if err != nil {
		t.Fatal(err)
	}
	defer a.backends[0].close()
	for range 2 {
		a.Observe(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
		if err := os.Remove(log.Path); err != nil {
			t.Fatal(err)
		}
	}
}
