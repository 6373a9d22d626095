package forward

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	collector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/addons/logs/internal/store"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// fixture is a store, its forwarder, and a receiver on loopback.
type fixture struct {
	*testing.T
	Config
	registry *prometheus.Registry
	stop     func()

	mu       sync.Mutex // held while the receiver handles a request
	requests int
	received []string
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func newFixture(t *testing.T, kind string, receive func(f *fixture, w http.ResponseWriter, body []byte)) *fixture {
	f := &fixture{T: t, Config: Config{File: filepath.Join(t.TempDir(), "receivers.yaml"), Logger: slog.New(slog.DiscardHandler)}}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		f.mu.Lock()
		defer f.mu.Unlock()
		types := map[string]string{"elasticsearch": "application/x-ndjson", "loki": "application/json", "otlp": "application/x-protobuf"}
		if f.requests++; r.Header.Get("X-Key") != "secret" || r.Header.Get("Content-Type") != types[kind] {
			t.Errorf("headers: %v", r.Header)
		}
		receive(f, w, body)
	}))
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	f.must(os.WriteFile(f.File, fmt.Appendf(nil, "- {name: r, type: %s, url: %q, ca: %q, headers: {X-Key: secret}, namespaces: [shop]}", kind, server.URL, ca), 0o600))
	var err error
	f.Store, err = store.Open(store.Config{Dir: t.TempDir(), MaxAge: time.Hour, Logger: f.Logger})
	f.must(err)
	f.Opened = f.Store.End()
	t.Cleanup(func() {
		f.stop()
		f.must(f.Store.Close())
	})
	return f
}

func (f *fixture) start() {
	f.registry = prometheus.NewRegistry()
	f.Registry = f.registry
	ctx, cancel := context.WithCancel(f.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = Run(ctx, f.Config) })
	f.stop = func() {
		cancel()
		running.Wait()
	}
}

func (f *fixture) add(namespace string, at time.Time, texts ...string) {
	run := store.Run{Stream: &store.Stream{Source: logsapi.Containers, Node: "n1", Namespace: namespace, Pod: "web", Labels: map[string]string{"app": "web"}}}
	for _, text := range texts {
		run.Entries = append(run.Entries, store.Entry{Time: store.Nanos(at), Text: []byte(text)})
	}
	f.must(f.Store.Append([]store.Run{run}, nil))
}

// await waits for the counts of lines by result, with none pending, and compares what was received.
func (f *fixture) await(counts string, received ...string) {
	f.Helper()
	f.must(wait.Until(f.Context(), 2*time.Minute, func(context.Context) error {
		families, err := f.registry.Gather()
		var got []string
		for _, family := range families {
			for _, m := range family.Metric {
				if n := m.GetCounter().GetValue(); len(m.Label) == 2 && n > 0 {
					got = append(got, fmt.Sprint(m.Label[1].GetValue(), "=", n))
				} else if strings.Contains(family.GetName(), "pending") && m.GetGauge().GetValue() > 0 {
					got = append(got, "pending")
				}
			}
		}
		if err != nil || strings.Join(got, " ") != counts {
			return fmt.Errorf("counts are %v (%v), want %s", got, err, counts)
		}
		return nil
	}))
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.received, received) {
		f.Errorf("received %.30q, want %.30q", f.received, received)
	}
}

func TestElasticsearch(t *testing.T) {
	ids := map[string]bool{}
	f := newFixture(t, "elasticsearch", func(f *fixture, w http.ResponseWriter, body []byte) {
		var items []string
		for pair := range slices.Chunk(slices.Collect(strings.Lines(string(body))), 2) {
			var action map[string]map[string]string
			var d document
			if json.Unmarshal([]byte(pair[0]), &action) != nil || json.Unmarshal([]byte(pair[1]), &d) != nil || !strings.HasSuffix(pair[1], "\n") || d.Kubernetes.Labels[0] != "app=web" {
				t.Errorf("malformed: %q", pair)
			}
			status := 201
			switch id := action["create"]["_id"]; {
			case ids[id]:
				status = 409
			case d.Message == "unmappable":
				status = 400
			case d.Message == "busy" && f.requests < 3:
				status = 429
			default:
				ids[id], f.received = true, append(f.received, d.Message)
			}
			items = append(items, fmt.Sprintf(`{"create":{"status":%d}}`, status))
		}
		if f.requests == 1 {
			panic(http.ErrAbortHandler) // The response is lost after the request took effect.
		}
		fmt.Fprintf(w, `{"items":[%s]}`, strings.Join(items, ","))
	})
	f.add("shop", time.Now(), "busy", `"}`+"\xff", "unmappable")
	f.add("other", time.Now(), "not wanted")
	f.start()
	f.await("rejected=1 sent=2", `"}?`, "busy")

	// The cursor outlasts a restart, and lines that expire meanwhile are counted.
	f.stop()
	f.add("shop", time.Now().Add(-2*time.Hour), "old")
	f.add("shop", time.Now(), "new")
	f.start()
	f.await("expired=1 sent=1", `"}?`, "busy", "new")
}

// Elasticsearch also gives the status 400 to documents that it will take once its index is repaired.
func TestElasticsearchKeepsLinesWhileIndexIsUnusable(t *testing.T) {
	for failure, retried := range map[string]bool{
		`{"type": "index_closed_exception", "reason": "closed"}`:                                                     true,
		`{"type": "validation_exception", "reason": "Validation Failed: 1: this action would add [2] shards"}`:       true,
		`{"type": "illegal_argument_exception", "reason": "Validation Failed: 1: this action would add [2] shards"}`: true,
		`{"type": "illegal_argument_exception", "reason": "no write index is defined for alias [logs]"}`:             true,
		`{"type": "illegal_argument_exception", "reason": "pipeline with id [p] does not exist"}`:                    true,
		`{"type": "invalid_index_name_exception", "reason": "Invalid index name [Logs], must be lowercase"}`:         true,
		`{"type": "illegal_argument_exception", "reason": "Document contains at least one immense term"}`:            false,
		`{"type": "document_parsing_exception", "reason": "Validation Failed"}`:                                      false,
	} {
		o := elasticsearch{}.judge(make([]store.Line, 1), 200, []byte(`{"items": [{"create": {"status": 400, "error": `+failure+`}}]}`))
		if (len(o.retry) == 1) != retried || len(o.retry)+o.rejected != 1 {
			t.Errorf("%s: %d retried, %d rejected", failure, len(o.retry), o.rejected)
		}
	}
}

func TestReceiverForNamespacesGetsSystemLogsOnlyIfListed(t *testing.T) {
	shop, system := []string{"shop"}, []logsapi.Source{logsapi.System}
	for _, tc := range []struct {
		receiver receiver
		want     bool
	}{
		{receiver{}, true},
		{receiver{Namespaces: shop}, false},
		{receiver{Namespaces: shop, Sources: system}, true},
	} {
		if got := tc.receiver.wants(&store.Stream{Source: logsapi.System}); got != tc.want {
			t.Errorf("%+v: got %v", tc.receiver, got)
		}
	}
}

func TestLoki(t *testing.T) {
	f := newFixture(t, "loki", func(f *fixture, w http.ResponseWriter, body []byte) {
		var push struct{ Streams []lokiStream }
		if json.Unmarshal(body, &push) != nil || fmt.Sprint(push.Streams[0].Labels) != "map[namespace:shop node:n1 pod:web source:containers stream:stdout]" {
			t.Errorf("malformed: %.200s", body)
		}
		switch values := push.Streams[0].Values; {
		case f.requests <= 2:
			w.WriteHeader([]int{429, 401}[f.requests-1])
		case len(values) > 3:
			w.WriteHeader(413)
		case values[0][1] == "too far behind":
			w.WriteHeader(400)
		default:
			for i, v := range values {
				if len(v[1]) > 256_000 || i > 0 && v == values[i-1] {
					t.Error("Loki would drop a line")
				}
				f.received = append(f.received, v[1])
			}
			w.WriteHeader(204)
		}
	})
	part := strings.Repeat("€", maxLokiLine/3)
	f.add("shop", time.Now(), "", part+part+"€", "too far behind")
	f.start()
	f.await("rejected=1 sent=2", "", part, part, "€")
}

func TestOTLP(t *testing.T) {
	f := newFixture(t, "otlp", func(f *fixture, w http.ResponseWriter, body []byte) {
		var request collector.ExportLogsServiceRequest
		if err := proto.Unmarshal(body, &request); err != nil || !strings.Contains(request.String(), "k8s.pod.label.app") {
			t.Errorf("malformed: %v", err)
		}
		switch f.requests {
		case 1:
			w.WriteHeader(503)
		case 2:
			f.received = append(f.received, request.ResourceLogs[0].ScopeLogs[0].LogRecords[0].Body.GetStringValue())
			response, _ := proto.Marshal(&collector.ExportLogsServiceResponse{PartialSuccess: &collector.ExportLogsPartialSuccess{RejectedLogRecords: 1}})
			_, _ = w.Write(response)
		default:
			w.WriteHeader(500)
		}
	})
	f.add("shop", time.Now(), "a\xff", "b")
	f.start()
	f.await("rejected=1 sent=1", "a?")
	f.add("shop", time.Now(), "c")
	f.await("rejected=2 sent=1", "a?")
}

// A receiver that does not answer holds one bounded batch, and neither the store nor shutdown.
func TestStuckReceiver(t *testing.T) {
	size, release := make(chan int, 100), make(chan struct{})
	f := newFixture(t, "loki", func(_ *fixture, _ http.ResponseWriter, body []byte) {
		size <- len(body)
		<-release
	})
	defer close(release)
	f.add("shop", time.Now(), slices.Repeat([]string{strings.Repeat("x", 1000)}, 3000)...)
	f.start()
	if n := <-size; n > 2*maxBatchBytes {
		t.Errorf("a request has %d bytes", n)
	}
	f.add("shop", time.Now(), "more")
	f.stop()
}

func TestRetryAfter(t *testing.T) {
	for value, want := range map[string]time.Duration{"7": 7 * time.Second, "99999": maxRetryAfter, "Fri, 01 Jan 2100 00:00:00 GMT": maxRetryAfter, "soon": 0} {
		if got := max(retryAfter(http.Header{"Retry-After": {value}}), 0); got != want {
			t.Errorf("%s: got %v, want %v", value, got, want)
		}
	}
}

func TestInvalidConfig(t *testing.T) {
	const valid = "name: a, type: loki, url: 'http://127.0.0.1/'"
	for text, want := range map[string]string{
		"[{" + valid + ", tpye: x}]":                  "unknown field",
		"[{" + valid + "}, {" + valid + "}]":          "two receivers",
		"[{name: a, type: splunk}]":                   "type must be",
		"[{name: a, type: loki, url: 'u:secret@h'}]":  "url must be",
		"[{" + valid + `, headers: {A: "secret\n"}}]`: "header",
		"[{" + valid + ", sources: [pods]}]":          "no source",
		"[{" + valid + ", ca: x}]":                    "PEM",
	} {
		if _, err := parseConfig([]byte(text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
