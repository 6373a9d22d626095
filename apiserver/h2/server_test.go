package h2

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/xebec-io/xebec/internal/park"
)

// site is a server on the loopback, and Go's client for it.
type site struct {
	*http.Server
	url    string
	client *http.Client
	writes atomic.Int64 // to its sockets
}

type countedListener struct {
	net.Listener
	writes *atomic.Int64
}

func (l countedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return countedConn{c, l.writes}, err
}

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func netHTTP(server *http.Server, l net.Listener) error { return server.ServeTLS(l, "", "") }

func start(t *testing.T, serve func(*http.Server, net.Listener) error, handler http.HandlerFunc) *site {
	lender := httptest.NewUnstartedServer(nil) // of a certificate, and a client that trusts it
	lender.EnableHTTP2 = true
	lender.StartTLS()
	lender.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &site{url: "https://" + l.Addr().String(), client: lender.Client(), Server: &http.Server{
		Handler: handler, TLSConfig: &tls.Config{Certificates: lender.TLS.Certificates}, ErrorLog: log.New(io.Discard, "", 0),
	}}
	transport := s.client.Transport.(*http.Transport)
	transport.ExpectContinueTimeout, transport.MaxConnsPerHost = time.Hour, 1
	var serving sync.WaitGroup
	serving.Go(func() { serve(s.Server, countedListener{l, &s.writes}) })
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		s.Close()
		serving.Wait()
	})
	return s
}

func noise(size int) []byte {
	b := make([]byte, size)
	rand.NewChaCha8([32]byte{byte(size)}).Read(b)
	return b
}

// exchange sends a request, and returns everything that a client can observe of the response.
func (s *site) exchange(t *testing.T, method string, header http.Header, body io.Reader) string {
	var seen strings.Builder
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
		fmt.Fprintln(&seen, code, h)
		return nil
	}})
	r, err := http.NewRequestWithContext(ctx, method, s.url+"/a%2Fb/c?d=e", body)
	if err != nil {
		t.Fatal(err)
	}
	r.Header, r.Host = header, "example.com"
	resp, err := s.client.Do(r)
	if err != nil {
		return "broken"
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return "broken"
	}
	if _, err := http.ParseTime(resp.Header.Get("Date")); err != nil {
		t.Errorf("the date: %v", err)
	}
	resp.Header.Del("Date")
	resp.Header.Del("Content-Length") // net/http adds one to short answers
	fmt.Fprintf(&seen, "%s %s %v %.500q %x %v", resp.Proto, resp.Status, resp.Header, text, sha256.Sum256(text), resp.Trailer)
	return seen.String()
}

func TestAnswersEqualThoseOfNetHTTP(t *testing.T) {
	describe := func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		_, inServer := r.Context().Value(http.ServerContextKey).(*http.Server)
		fmt.Fprintln(w, r.Method, r.Host, r.URL.Path, r.RequestURI, r.Proto, r.ContentLength, sha256.Sum256(body), err)
		fmt.Fprintln(w, r.TLS.NegotiatedProtocol, strings.HasPrefix(r.RemoteAddr, "127.0.0.1:"), inServer, r.Header)
	}
	with := func(name, value string, status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(name, value)
			w.WriteHeader(status)
			w.Header().Set("Late", "no")
			io.WriteString(w, body)
		}
	}
	sized := func(size int) func() io.Reader { return func() io.Reader { return bytes.NewReader(noise(size)) } }
	for _, tc := range []struct {
		name, method string
		header       http.Header
		body         func() io.Reader
		handler      http.HandlerFunc
		broken       bool
	}{
		{name: "nothing", handler: func(http.ResponseWriter, *http.Request) {}},
		{name: "fields", header: http.Header{"A": {"1", "2"}, "Cookie": {"a=1; b=2"}}, handler: describe},
		{name: "many fields", header: http.Header{"A": {strings.Repeat("ab", 50_000)}}, handler: describe},
		{name: "a body", method: "PUT", body: sized(100), handler: describe},
		{name: "a body beyond all windows", method: "PUT", body: sized(2 * connectionWindow), handler: describe},
		{name: "a body without a length", method: "PUT", body: func() io.Reader { return iotest.HalfReader(sized(70_000)()) }, handler: describe},
		{name: "a body that nobody reads", method: "PUT", body: sized(2 * connectionWindow), handler: with("A", "1", 403, "no")},
		{name: "a body on demand", method: "PUT", header: http.Header{"Expect": {"100-continue"}}, body: sized(9), handler: describe},
		{name: "HEAD", method: "HEAD", handler: with("Content-Length", "6", 200, "<html>")},
		{name: "a type is guessed", handler: with("A", "1", 200, "<html>")},
		{name: "but not of what is encoded", handler: with("Content-Encoding", "br", 200, "<html>")},
		{name: "no content", handler: with("A", "1", 204, "all the same")},
		{name: "a long field", handler: with("A", strings.Repeat("{}", 50_000), 200, "")},
		{name: "a field that cannot be said", handler: with("A", "1\r\nB: 2", 200, "")},
		{name: "a field of HTTP/1", handler: with("Transfer-Encoding", "chunked", 200, "")},
		{name: "early hints", handler: with("Link", "</a>", 103, "later")},
		{name: "a long answer", handler: with("A", "1", 200, string(noise(10<<20)))},
		{name: "shorter than it says", handler: with("Content-Length", "5", 200, "four"), broken: true},
		{name: "longer than it says", handler: with("Content-Length", "3", 200, "four"), broken: true},
		{name: "trailers", handler: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Trailer", "Sum, Other")
			io.WriteString(w, "text")
			w.(http.Flusher).Flush()
			w.Header().Set("Sum", "1")
			w.Header().Set(http.TrailerPrefix+"Surprise", "2")
		}},
		{name: "a panic", handler: func(http.ResponseWriter, *http.Request) { panic("oh") }, broken: true},
		{name: "half an answer", broken: true, handler: func(w http.ResponseWriter, _ *http.Request) {
			w.Write(noise(100_000))
			panic(http.ErrAbortHandler)
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			ask := func(s *site) string {
				var body io.Reader
				if tc.body != nil {
					body = tc.body()
				}
				header := http.Header{}
				if tc.header != nil {
					header = tc.header.Clone()
				}
				return s.exchange(t, tc.method, header, body)
			}
			want, ours := ask(start(t, netHTTP, tc.handler)), start(t, ServeTLS, tc.handler)
			for i := range 3 { // on one connection
				if got := ask(ours); got != want || (got == "broken") != tc.broken {
					t.Fatalf("request %d:\n got %.900s\nwant %.900s", i, got, want)
				}
			}
		})
	}
}

// Streams of every size share a connection, in both directions at once, and some are abandoned
// halfway.
func TestStreamsDoNotMix(t *testing.T) {
	s := start(t, ServeTLS, func(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) })
	var clients sync.WaitGroup
	for client := range 32 {
		clients.Go(func() {
			for round := range 10 {
				sent := noise(rand.IntN(1 << (2 * (round + 1))))
				resp, err := s.client.Post(s.url, "", bytes.NewReader(sent))
				if err != nil {
					t.Error(err)
					return
				}
				if (client+round)%5 == 0 {
					sent = sent[:len(sent)/2]
				}
				got, err := io.ReadAll(io.LimitReader(resp.Body, int64(len(sent))))
				resp.Body.Close()
				if err != nil || !bytes.Equal(got, sent) {
					t.Errorf("%d bytes came back as %d, %v", len(sent), len(got), err)
				}
			}
		})
	}
	clients.Wait()
}

func TestLongAnswerTakesFewSystemCalls(t *testing.T) {
	const size = 2 << 20 // the client's window is larger
	s := start(t, ServeTLS, func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, size)) })
	s.exchange(t, "GET", http.Header{}, nil)
	if writes := s.writes.Load(); writes > size/maxQueuedBytes+10 {
		t.Errorf("%d writes for %d records of TLS", writes, size/maxFrameSize)
	}
}

func TestShutdownWaitsForWhatHasBegun(t *testing.T) {
	told := make(chan struct{})
	s := start(t, ServeTLS, func(w http.ResponseWriter, _ *http.Request) {
		w.(http.Flusher).Flush()
		<-told
		io.WriteString(w, "whole")
	})
	resp, err := s.client.Get(s.url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	hurried, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Shutdown(hurried); !errors.Is(err, context.Canceled) {
		t.Errorf("with a request under way: %v", err)
	}
	close(told)
	if text, err := io.ReadAll(resp.Body); err != nil || string(text) != "whole" {
		t.Errorf("the answer is %q, %v", text, err)
	}
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestHTTP1IsStillServed(t *testing.T) {
	s := start(t, ServeTLS, func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, strconv.Itoa(r.ProtoMajor)) })
	transport := s.client.Transport.(*http.Transport)
	transport.ForceAttemptHTTP2, transport.TLSNextProto, transport.TLSClientConfig.NextProtos = false, nil, nil
	if got := s.exchange(t, "GET", http.Header{}, nil); !strings.HasPrefix(got, "HTTP/1.1 200") {
		t.Error(got)
	}
}

func TestConnectionCloseMakesTheClientReconnect(t *testing.T) {
	for name, serve := range map[string]func(*http.Server, net.Listener) error{"net/http": netHTTP, "h2": ServeTLS} {
		s := start(t, serve, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Connection", "close")
			w.Header().Set("Client", r.RemoteAddr)
		})
		first := s.exchange(t, http.MethodGet, http.Header{}, nil)
		if second := s.exchange(t, http.MethodGet, http.Header{}, nil); first == second || first == "broken" || second == "broken" {
			t.Errorf("%s: got %s and then %s", name, first, second)
		}
	}
}

func TestParkedRequests(t *testing.T) {
	for _, ending := range []string{"returns", "panics", "is cancelled"} {
		returned, proceed, ended := make(chan struct{}), make(chan struct{}), make(chan struct{})
		s := start(t, ServeTLS, park.Allow(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer close(returned)
			defer park.AtEnd(r, func() { close(ended) })
			park.Continue(r, func() {
				<-returned
				w.(http.Flusher).Flush()
				select {
				case <-proceed:
				case <-r.Context().Done():
				}
				if io.WriteString(w, "event"); ending == "panics" {
					panic("test")
				}
			})
		}), slog.New(slog.DiscardHandler)).ServeHTTP)
		response, err := s.client.Get(s.url + "?watch=true")
		if err != nil {
			t.Fatal(err)
		}
		select {
		case <-ended:
			t.Fatal("the filter saw the end too early")
		default:
		}
		if ending != "is cancelled" {
			close(proceed)
			if body, err := io.ReadAll(response.Body); (err == nil && string(body) == "event") != (ending == "returns") {
				t.Errorf("a handler that %s: %q, %v", ending, body, err)
			}
		}
		response.Body.Close()
		<-ended
		if err := s.Shutdown(t.Context()); err != nil { // It waits for the count of handlers.
			t.Error(err)
		}
	}
}
