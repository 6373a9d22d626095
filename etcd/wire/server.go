package wire

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/xebec-io/xebec/internal/wait"
)

// Config configures a Server. The zero value serves plaintext connections with the defaults below.
type Config struct {
	// Credentials perform the handshake of each new connection. If nil, connections are plaintext.
	Credentials credentials.TransportCredentials

	// Unary and Stream intercept the calls that reach services. They do not see calls that a Direct
	// function handles.
	Unary  grpc.UnaryServerInterceptor
	Stream grpc.StreamServerInterceptor

	// Handled, if not nil, is called by a connection's reader when it has handled all buffered
	// input, before it reads from the network again. Direct functions can defer work to it that is
	// cheaper to do once for many calls. It must not block.
	Handled func()

	MaxMessageBytes int    // largest incoming message; default 4 MiB
	MaxCalls        uint32 // concurrent calls per connection; default 16384

	MinPingInterval time.Duration // a client that pings more often is disconnected; default 5 minutes
	IdleTime        time.Duration // an idle client is pinged after this time; default 2 hours
	PingTimeout     time.Duration // time to wait for the ping's acknowledgement; default 20 seconds
	GraceTime       time.Duration // time for active calls to finish at shutdown; default 5 seconds

	Logger *slog.Logger
}

func (c *Config) setDefaults() {
	if c.Credentials == nil {
		c.Credentials = insecure.NewCredentials()
	}
	if c.MaxMessageBytes <= 0 {
		c.MaxMessageBytes = 4 << 20
	}
	c.MaxMessageBytes = min(c.MaxMessageBytes, 1<<30)
	if c.MaxCalls == 0 {
		c.MaxCalls = 1 << 14
	}
	setDefault(&c.MinPingInterval, 5*time.Minute)
	setDefault(&c.IdleTime, 2*time.Hour)
	setDefault(&c.PingTimeout, 20*time.Second)
	setDefault(&c.GraceTime, 5*time.Second)
	if c.Handled == nil {
		c.Handled = func() {}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
}

func setDefault(d *time.Duration, to time.Duration) {
	if *d <= 0 {
		*d = to
	}
}

// Server is a gRPC server. Services must be registered before Run.
type Server struct {
	cfg      Config
	methods  map[string]*method // by path
	services map[string]bool
	held     atomic.Int64 // bytes, see maxHeldBytes

	writeBatch writeBatch

	mu    sync.Mutex // guards conns
	conns map[*conn]struct{}
}

var _ grpc.ServiceRegistrar = (*Server)(nil)

// method is a registered gRPC method.
type method struct {
	path   string
	impl   any
	unary  grpc.MethodHandler // nil for a streaming method
	stream *grpc.StreamDesc
	direct Direct
	over   func(*Call, codes.Code, time.Duration) // may be nil
	opened func()                                 // may be nil
}

// Direct is an inline handler: it handles a request message without a goroutine of its own. It runs
// on the connection's reader, so it must not block. It may respond later, from any goroutine.
// message is valid only until it returns.
//
// If it returns false it must have had no effect, and the registered service gets the call. On a
// stream it is offered each message until the service takes over, and must respond to each one that
// it accepts with one Send or with Fail. A stream whose messages depend on one another therefore
// cannot have a Direct function.
type Direct func(c *Call, message []byte) bool

// New returns a server without services.
func New(cfg Config) *Server {
	cfg.setDefaults()
	return &Server{cfg: cfg, methods: map[string]*method{}, services: map[string]bool{}, conns: map[*conn]struct{}{}}
}

// RegisterService implements grpc.ServiceRegistrar. It panics if impl does not implement the
// service or if the service is already registered.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	if impl != nil {
		if want := reflect.TypeOf(desc.HandlerType).Elem(); !reflect.TypeOf(impl).Implements(want) {
			panic(fmt.Sprintf("%T does not implement %v", impl, want))
		}
	}
	if s.services[desc.ServiceName] {
		panic("service " + desc.ServiceName + " is registered twice")
	}
	s.services[desc.ServiceName] = true
	add := func(name string, m *method) {
		m.path, m.impl = "/"+desc.ServiceName+"/"+name, impl
		s.methods[m.path] = m
	}
	for _, d := range desc.Methods {
		add(d.MethodName, &method{unary: d.Handler})
	}
	for i := range desc.Streams {
		add(desc.Streams[i].StreamName, &method{stream: &desc.Streams[i]})
	}
}

// Direct installs an inline handler for a registered method. over, if not nil, is called at the end
// of each call that never reached the service, and must not block.
func (s *Server) Direct(path string, d Direct, over func(c *Call, code codes.Code, took time.Duration)) {
	m := s.methods[path]
	if m == nil {
		panic("no service has the method " + path)
	}
	m.direct, m.over = d, over
}

// OnOpen installs a function that is called at the start of each call of a registered method,
// whoever handles it. It must not block.
func (s *Server) OnOpen(path string, opened func()) { s.methods[path].opened = opened }

// Run serves connections from listener until ctx is cancelled. It then sends GOAWAY to all clients,
// and active calls have Config.GraceTime to finish. When Run returns, all of the server's
// goroutines have ended.
func (s *Server) Run(ctx context.Context, listener net.Listener) error {
	var serving sync.WaitGroup
	defer serving.Wait()
	running, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer kill()
	stop := context.AfterFunc(ctx, func() { listener.Close() })
	defer stop()
	for {
		conn, err := listener.Accept()
		if err == nil {
			serving.Go(func() { s.serve(ctx, running, conn) })
			continue
		}
		if temporary(err) && ctx.Err() == nil { // usually out of file descriptors, which should pass soon
			wait.For(ctx, 50*time.Millisecond)
			continue
		}
		listener.Close()
		if ctx.Err() == nil && !errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("accept connections: %w", err)
		}
		late := time.AfterFunc(s.cfg.GraceTime, kill)
		defer late.Stop()
		s.drain()
		serving.Wait()
		return nil
	}
}

func temporary(err error) bool {
	var e interface{ Temporary() bool }
	return errors.As(err, &e) && e.Temporary()
}

// serve runs a connection from its handshake to the end of its last call. Cancelling ctx starts a
// graceful shutdown, and cancelling running closes the connection.
func (s *Server) serve(ctx, running context.Context, plain net.Conn) {
	stop := context.AfterFunc(running, func() { plain.Close() })
	defer stop()
	defer plain.Close()
	plain.SetDeadline(time.Now().Add(prefaceTimeout))
	secured, info, err := s.cfg.Credentials.ServerHandshake(plain)
	if err != nil {
		s.cfg.Logger.Debug("grpc: handshake failed", "client", plain.RemoteAddr().String(), "err", err)
		return
	}
	c := newConn(running, s, secured, info, NonBlocking(secured))
	s.mu.Lock()
	s.conns[c] = struct{}{}
	s.mu.Unlock()
	if ctx.Err() != nil {
		c.drain()
	}
	err = c.run()
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
	s.cfg.Logger.Debug("grpc: connection ended", "client", plain.RemoteAddr().String(), "err", err)
}

func (s *Server) drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.drain()
	}
}

// Encoder is a message that encodes itself. A stream accepts it in place of the generated message
// with the same encoding.
type Encoder interface {
	// Size returns the length of the encoded message.
	Size() int
	// Encode appends the encoded message to dst.
	Encode(dst []byte) []byte
	// More reports whether another message follows immediately, so that both can share a write.
	More() bool
}

// settings returns the server's initial SETTINGS.
func (s *Server) settings() []http2.Setting {
	return []http2.Setting{
		{ID: http2.SettingMaxConcurrentStreams, Val: s.cfg.MaxCalls},
		{ID: http2.SettingInitialWindowSize, Val: uint32(s.window())},
		{ID: http2.SettingMaxHeaderListSize, Val: maxHeaderBytes},
	}
}

// window returns the initial receive window of a stream. It fits the largest message, so a unary
// call never waits for a WINDOW_UPDATE.
func (s *Server) window() int64 { return max(int64(s.cfg.MaxMessageBytes)+prefixSize, 64<<10) }
