package client

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"k8s.io/klog/v2"
	"k8s.io/klog/v2/textlogger"

	"github.com/xebec-io/xebec/apiserver/authn"
)

// serve starts the handler behind a client of the user "anna".
func serve(h http.HandlerFunc) *http.Client {
	return &http.Client{Transport: InProcess(h, &authn.User{Name: "anna"}).Transport}
}

func TestRequestAndAnswer(t *testing.T) {
	c := serve(func(w http.ResponseWriter, r *http.Request) {
		u := authn.UserFrom(r.Context())
		in, _ := io.ReadAll(r.Body)
		w.Header().Set("X-Path", r.RequestURI)
		w.WriteHeader(http.StatusCreated)
		fmt.Fprintf(w, "%s sent %s", u.Name, in)
	})
	resp, err := c.Post("http://x/api?a=b", "text/plain", strings.NewReader("this"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	if string(body) != "anna sent this" || resp.StatusCode != http.StatusCreated || resp.Header.Get("X-Path") != "/api?a=b" {
		t.Errorf("got %d %v %q", resp.StatusCode, resp.Header, body)
	}
}

// As in a watch, the response starts before the handler returns, and closing the body cancels the
// handler.
func TestStream(t *testing.T) {
	ended := make(chan error, 1)
	c := serve(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		_, _ = io.WriteString(w, "event\n")
		<-r.Context().Done()
		ended <- r.Context().Err()
	})
	resp, err := c.Get("http://x/watch")
	if err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 6)
	if _, err := io.ReadFull(resp.Body, buf); err != nil || string(buf) != "event\n" {
		t.Fatalf("read %q, %v", buf, err)
	}
	resp.Body.Close()
	<-ended
}

func TestPanicFailsTheRequestAndIsLogged(t *testing.T) {
	for value, logged := range map[any]bool{http.ErrAbortHandler: false, "a bug": true} {
		var log strings.Builder
		ctx := klog.NewContext(t.Context(), textlogger.NewLogger(textlogger.NewConfig(textlogger.Output(&log))))
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://x/", nil)
		if err != nil {
			t.Fatal(err)
		}
		if resp, err := serve(func(http.ResponseWriter, *http.Request) { panic(value) }).Do(request); err == nil {
			resp.Body.Close()
			t.Errorf("%v: no error", value)
		}
		if got := strings.Contains(log.String(), fmt.Sprint(value)) && strings.Contains(log.String(), "inprocess_test.go"); got != logged {
			t.Errorf("%v: logged with its stack: %v, want %v\n%s", value, got, logged, &log)
		}
	}
}
