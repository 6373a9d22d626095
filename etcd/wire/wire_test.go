package wire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	_ "google.golang.org/grpc/encoding/gzip" // registers it
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// echoes is a service that returns the messages it receives.
type echoes interface {
	once(context.Context, *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error)
	always(grpc.ServerStream) error
}

type echo struct{}

func (echo) once(_ context.Context, m *wrapperspb.BytesValue) (*wrapperspb.BytesValue, error) {
	return m, nil
}

func (echo) always(s grpc.ServerStream) error {
	for {
		var m wrapperspb.BytesValue
		if err := s.RecvMsg(&m); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		if err := s.SendMsg(&m); err != nil {
			return err
		}
	}
}

const (
	oncePath   = "/test.Echo/Once"
	alwaysPath = "/test.Echo/Always"
	// promptPath is handled by a Direct function.
	promptPath = "/test.Echo/Prompt"
)

var echoDesc = grpc.ServiceDesc{
	ServiceName: "test.Echo",
	HandlerType: (*echoes)(nil),
	Methods:     []grpc.MethodDesc{{MethodName: "Once", Handler: handleOnce}, {MethodName: "Prompt", Handler: handleOnce}},
	Streams: []grpc.StreamDesc{{
		StreamName: "Always", ServerStreams: true, ClientStreams: true,
		Handler: func(srv any, s grpc.ServerStream) error { return srv.(echoes).always(s) },
	}},
}

func handleOnce(srv any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
	m := new(wrapperspb.BytesValue)
	if err := decode(m); err != nil {
		return nil, err
	}
	if interceptor == nil {
		return srv.(echoes).once(ctx, m)
	}
	info := &grpc.UnaryServerInfo{Server: srv, FullMethod: oncePath}
	return interceptor(ctx, m, info, func(ctx context.Context, m any) (any, error) {
		return srv.(echoes).once(ctx, m.(*wrapperspb.BytesValue))
	})
}

func newEcho(cfg Config) *Server {
	s := New(cfg)
	s.RegisterService(&echoDesc, echo{})
	s.Direct(promptPath, func(c *Call, m []byte) bool {
		c.Answer(len(m), func(dst []byte) []byte { return append(dst, m...) })
		return true
	}, nil)
	return s
}

// listen runs a server on its own port until the test ends.
func listen(t testing.TB, s *Server) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("run: %v", err)
		}
		if held := s.held.Load(); held != 0 {
			t.Errorf("%d bytes of requests are still counted", held)
		}
	})
	return l.Addr().String()
}

func dial(t testing.TB, address string, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
	c, err := grpc.NewClient(address, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// limit is the timeout for operations that might hang.
func limit(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func call(ctx context.Context, c *grpc.ClientConn, path string, body []byte, options ...grpc.CallOption) ([]byte, error) {
	var answer wrapperspb.BytesValue
	err := c.Invoke(ctx, path, wrapperspb.Bytes(body), &answer, options...)
	return answer.Value, err
}

func openEcho(t *testing.T, ctx context.Context, c *grpc.ClientConn) grpc.ClientStream {
	t.Helper()
	s, err := c.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, alwaysPath)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func exchange(t *testing.T, s grpc.ClientStream, body []byte) {
	t.Helper()
	var answer wrapperspb.BytesValue
	if err := errors.Join(s.SendMsg(wrapperspb.Bytes(body)), s.RecvMsg(&answer)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(answer.Value, body) {
		t.Errorf("%d bytes came back changed, as %d", len(body), len(answer.Value))
	}
}

// Messages that are larger than the windows of both sides arrive whole, also when many share a
// connection.
func TestFlowControl(t *testing.T) {
	c := dial(t, listen(t, newEcho(Config{})), grpc.WithInitialWindowSize(64<<10), grpc.WithInitialConnWindowSize(64<<10))
	ctx := limit(t)
	var group errgroup.Group
	for i := range 12 {
		body := bytes.Repeat([]byte{byte(i)}, 1<<20+i)
		group.Go(func() error {
			for _, path := range []string{oncePath, promptPath} {
				if answer, err := call(ctx, c, path, body); err != nil || !bytes.Equal(answer, body) {
					return fmt.Errorf("%s: %d bytes came back as %d: %w", path, len(body), len(answer), err)
				}
			}
			return nil
		})
		group.Go(func() error {
			s := openEcho(t, ctx, c)
			for range 4 {
				exchange(t, s, body)
			}
			return s.CloseSend()
		})
	}
	if err := group.Wait(); err != nil {
		t.Error(err)
	}
}

func TestRefusals(t *testing.T) {
	c := dial(t, listen(t, newEcho(Config{MaxMessageBytes: 1000})))
	for _, tc := range []struct {
		name, path string
		size       int
		options    []grpc.CallOption
		want       codes.Code
		text       string
	}{
		{"a large message", oncePath, 2000, nil, codes.ResourceExhausted, "received message larger than max (2003 vs. 1000)"},
		{"a large message that is small when compressed", oncePath, 2000, []grpc.CallOption{grpc.UseCompressor("gzip")}, codes.ResourceExhausted, "after decompression"},
		{"an unknown service", "/test.Other/Once", 1, nil, codes.Unimplemented, "unknown service test.Other"},
		{"an unknown method", "/test.Echo/Twice", 1, nil, codes.Unimplemented, "unknown method Twice for service test.Echo"},
	} {
		_, err := call(limit(t), c, tc.path, make([]byte, tc.size), tc.options...)
		if s := status.Convert(err); s.Code() != tc.want || !strings.Contains(s.Message(), tc.text) {
			t.Errorf("%s: %v, want %v: %s", tc.name, err, tc.want, tc.text)
		}
	}
	if answer, err := call(limit(t), c, oncePath, make([]byte, 500), grpc.UseCompressor("gzip")); err != nil || len(answer) != 500 {
		t.Errorf("a compressed message: %d bytes, %v", len(answer), err)
	}
}

// A stopping server lets calls in progress finish, and accepts no new ones.
func TestOrderlyEnd(t *testing.T) {
	l := porttest.Listen(t) // nobody else may answer afterwards
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- newEcho(Config{GraceTime: time.Minute}).Run(ctx, l) }()
	c := dial(t, l.Addr().String())
	s := openEcho(t, limit(t), c)
	exchange(t, s, []byte("before"))
	stop()
	for c.GetState() == connectivity.Ready {
		c.WaitForStateChange(limit(t), connectivity.Ready)
	}
	exchange(t, s, []byte("after"))
	if _, err := call(limit(t), c, oncePath, nil); status.Code(err) != codes.Unavailable {
		t.Errorf("a new call: %v", err)
	}
	if err := s.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if err := s.RecvMsg(new(wrapperspb.BytesValue)); !errors.Is(err, io.EOF) {
		t.Errorf("the stream ended with %v", err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// A Direct function may handle the first messages of a stream and leave the rest to the service.
func TestDirectStream(t *testing.T) {
	server := newEcho(Config{})
	server.Direct(alwaysPath, func(c *Call, m []byte) bool {
		if bytes.Contains(m, []byte("service")) {
			return false
		}
		c.Send(len(m), func(dst []byte) []byte { return append(dst, m...) })
		return true
	}, nil)
	c := dial(t, listen(t, server))
	for _, messages := range [][]string{{"a", "b"}, {"a", "service", "b"}, {"service"}, {}} {
		s := openEcho(t, limit(t), c)
		for _, m := range messages {
			exchange(t, s, []byte(m))
		}
		if err := s.CloseSend(); err != nil {
			t.Fatal(err)
		}
		if err := s.RecvMsg(new(wrapperspb.BytesValue)); !errors.Is(err, io.EOF) {
			t.Errorf("after %q: %v", messages, err)
		}
	}
}

// A Direct function may respond asynchronously. A client that has half-closed still gets all
// responses, even if the service took over in between.
func TestLateAnswers(t *testing.T) {
	server := newEcho(Config{})
	late := make(chan func(), 100)
	server.Direct(alwaysPath, func(c *Call, m []byte) bool {
		if bytes.Contains(m, []byte("service")) {
			return false
		}
		m = bytes.Clone(m)
		late <- func() { c.Send(len(m), func(dst []byte) []byte { return append(dst, m...) }) }
		return true
	}, nil)
	c := dial(t, listen(t, server))
	for _, messages := range [][]string{{"a"}, {"a", "b", "c"}, {"a", "b", "service"}} {
		s := openEcho(t, limit(t), c)
		missing := map[string]bool{}
		for _, m := range messages {
			missing[m] = true
			if err := s.SendMsg(wrapperspb.Bytes([]byte(m))); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.CloseSend(); err != nil {
			t.Fatal(err)
		}
		var answers []func()
		for _, m := range messages {
			if m != "service" {
				answers = append(answers, <-late)
			}
		}
		go server.Together(func() {
			for _, answer := range answers {
				answer()
			}
		})
		for range messages {
			var m wrapperspb.BytesValue
			if err := s.RecvMsg(&m); err != nil {
				t.Fatalf("%q: %v, missing are %v", messages, err, missing)
			}
			delete(missing, string(m.Value))
		}
		if err := s.RecvMsg(new(wrapperspb.BytesValue)); !errors.Is(err, io.EOF) || len(missing) > 0 {
			t.Errorf("%q ended with %v, missing are %v", messages, err, missing)
		}
	}
}

// countedWrites counts what a listener's connections write.
type countedWrites struct {
	net.Listener
	writes atomic.Int64
}

func (l *countedWrites) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return &countedConn{c, &l.writes}, err
}

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// The responses of one batch are coalesced into one write.
func TestTogether(t *testing.T) {
	const calls = 20
	server := newEcho(Config{})
	waiting := make(chan *Call, calls)
	server.Direct(promptPath, func(c *Call, _ []byte) bool { waiting <- c; return true }, nil)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	counted := &countedWrites{Listener: l}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx, counted) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	c := dial(t, l.Addr().String())
	var group errgroup.Group
	for range calls {
		group.Go(func() error { _, err := call(limit(t), c, promptPath, nil); return err })
	}
	var all []*Call
	for range calls {
		all = append(all, <-waiting)
	}
	for quiet := false; !quiet; runtime.Gosched() { // the goroutine that reads would write by itself
		all[0].conn.mu.Lock()
		quiet = !all[0].conn.reading && !all[0].conn.writing && len(all[0].conn.queued) == 0
		all[0].conn.mu.Unlock()
	}
	before := counted.writes.Load()
	server.Together(func() {
		for _, c := range all {
			c.Answer(0, func(dst []byte) []byte { return dst })
		}
	})
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	if n := counted.writes.Load() - before; n > 3 { // the client may have asked for something meanwhile, a ping for instance
		t.Errorf("%d answers were written in %d pieces", calls, n)
	}
}
