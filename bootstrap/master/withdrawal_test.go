package master

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

var errStalled = errors.New("the disk is stalled")

func TestComponentsStopOnlyForALastingStall(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const (
			checks = "xx.xx.xxxx..x....." // x: stalled
			want   = "rrrrrrrr-------?rr" // r: the component runs after that check
		)
		results := make(chan error)
		defer close(results)
		w := newWithdrawal(func() error { return <-results }, slog.New(slog.DiscardHandler))
		var running atomic.Bool
		go w.run(t.Context())
		go w.whileInService(func(ctx context.Context) error {
			running.Store(true)
			defer running.Store(false)
			<-ctx.Done()
			return ctx.Err()
		}, 0)(t.Context())
		for i, check := range checks {
			results <- map[rune]error{'x': errStalled}[check]
			synctest.Wait()
			if want[i] != '?' && running.Load() != (want[i] == 'r') {
				t.Errorf("after %s: running is %v", checks[:i+1], running.Load())
			}
		}
		if err := w.whileInService(func(context.Context) error { return io.EOF }, 0)(t.Context()); err != io.EOF {
			t.Errorf("a component's own failure became %v", err)
		}
	})
}

func TestWithdrawnMasterSendsClientsAway(t *testing.T) {
	w := newWithdrawal(func() error { return errStalled }, slog.New(slog.DiscardHandler))
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}))
	w.guard(server.Config)
	server.StartTLS()
	t.Cleanup(server.Close)
	server.Client().Timeout = time.Minute
	get := func(path string) *http.Response {
		response, err := server.Client().Get(server.URL + path)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { response.Body.Close() })
		return response
	}
	watch := get("/api/v1/pods?watch=true")
	go w.run(t.Context())
	if _, err := io.ReadAll(watch.Body); os.IsTimeout(err) {
		t.Fatal("the watch stays open")
	}
	for _, path := range []string{"/api/v1/pods", "/readyz"} {
		r := get(path)
		text, _ := io.ReadAll(r.Body)
		if r.StatusCode != http.StatusServiceUnavailable || !r.Close || r.Header.Get("Retry-After") == "" || !strings.Contains(string(text), errStalled.Error()) {
			t.Errorf("%s: %s, %v, %s", path, r.Status, r.Header, text)
		}
	}
	for _, path := range []string{"/livez", "/metrics", clusterapi.SelfPath} {
		if r := get(path); r.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", path, r.Status)
		}
	}
}
