package h2

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// conn is an HTTP/2 connection. One goroutine reads from it (run), one writes to it (writeLoop),
// and each request's handler has its own.
type conn struct {
	server  *http.Server
	net     net.Conn
	socket  *socket // the connection below TLS
	handler http.Handler
	base    context.Context // parent of all request contexts; never cancelled
	tls     *tls.ConnectionState
	remote  string
	in      *http2.Framer // used only by the reader goroutine

	// mu guards the fields below and the streams. It is never held while waiting for the network or
	// for a handler.
	mu         sync.Mutex
	streams    map[uint32]*stream // the open streams
	lastID     uint32             // highest stream ID received
	servedID   uint32             // highest stream ID given to a handler
	handlers   int                // number of running handlers
	headerSize int                // decoded size of their request headers
	recvWindow recvWindow         // the connection's receive window
	goingAway  bool               // GOAWAY was sent: no new streams are served
	idleSince  time.Time          // when the last stream closed
	idle       *time.Timer        // nil without an IdleTimeout
	output
}

var (
	errProtocol = http2.ConnectionError(http2.ErrCodeProtocol)
	errFlow     = http2.ConnectionError(http2.ErrCodeFlowControl)
	errGone     = errors.New("the client has disconnected")
)

func newConn(server *http.Server, secured net.Conn, below *socket, handler http.Handler) *conn {
	c := &conn{
		server: server, net: secured, socket: below, handler: handler, base: context.Background(), remote: secured.RemoteAddr().String(),
		in: http2.NewFramer(nil, secured), streams: map[uint32]*stream{}, recvWindow: recvWindow{left: connectionWindow}, idleSince: time.Now(),
	}
	// net/http provides this to TLSNextProto.
	if h, ok := handler.(interface{ BaseContext() context.Context }); ok {
		c.base = context.WithoutCancel(h.BaseContext())
	}
	c.in.SetReuseFrames()
	c.in.SetMaxReadFrameSize(maxFrameSize)
	c.in.ReadMetaHeaders = hpack.NewDecoder(tableSize, nil)
	c.in.MaxHeaderListSize = uint32(cmp.Or(server.MaxHeaderBytes, http.DefaultMaxHeaderBytes))
	c.output.init(&c.mu)
	c.out.WriteSettings(
		http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: maxStreams},
		http2.Setting{ID: http2.SettingInitialWindowSize, Val: streamWindow},
		http2.Setting{ID: http2.SettingMaxHeaderListSize, Val: c.in.MaxHeaderListSize},
	)
	c.out.WriteWindowUpdate(0, connectionWindow-initialWindow)
	return c
}

// run serves the connection until it is closed and all its handlers have returned. It sends GOAWAY
// when serving ends.
func (c *conn) run(serving context.Context) {
	var writer sync.WaitGroup
	c.net.SetReadDeadline(time.Now().Add(prefaceTimeout))
	writer.Go(c.writeLoop)
	err := c.readPreface()
	if err == nil {
		c.startIdleTimer()
		stop := context.AfterFunc(serving, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.goAway()
		})
		err = c.read()
		stop()
	}
	c.end(err)
	// Closing a socket with unread data resets it, and the client could lose our last frames.
	late := time.AfterFunc(closeTimeout, func() { c.socket.Close() })
	writer.Wait()
	io.Copy(io.Discard, c.net)
	late.Stop()
	c.net.Close()

	c.mu.Lock()
	defer c.mu.Unlock()
	for c.handlers > 0 {
		c.progress.Wait()
	}
}

func (c *conn) readPreface() error {
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(c.net, preface); err != nil {
		return err
	}
	if string(preface) != http2.ClientPreface {
		return errProtocol
	}
	frame, err := c.in.ReadFrame()
	if err != nil {
		return err
	}
	settings, ok := frame.(*http2.SettingsFrame)
	if !ok {
		return errProtocol
	}
	c.net.SetReadDeadline(time.Time{})
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.handleSettings(settings)
}

// read handles frames until a connection error or a network error occurs.
func (c *conn) read() error {
	for {
		header, err := c.in.ReadFrameHeader()
		if err != nil {
			return err
		}
		frame, err := c.in.ReadFrameForHeader(header)
		if err := c.receive(header, frame, err); err != nil {
			return err
		}
	}
}

// receive handles a frame or a frame error. A stream error resets only that stream.
func (c *conn) receive(header http2.FrameHeader, frame http2.Frame, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		err = c.handle(frame)
	}
	if wrong, ok := err.(http2.StreamError); ok {
		if header.Type == http2.FrameHeaders {
			c.lastID = max(c.lastID, wrong.StreamID) // its DATA frames may be in flight
		}
		c.reset(wrong.StreamID, wrong.Code)
		err = nil
	}
	for c.queuedBytes() > maxBacklogBytes && !c.ending { // the client is not reading our replies
		c.flush()
		c.progress.Wait()
	}
	if c.failed {
		return errGone // frames that TLS has buffered can no longer be answered
	}
	return err
}

func (c *conn) handle(frame http2.Frame) error {
	switch f := frame.(type) {
	case *http2.MetaHeadersFrame:
		return c.handleHeaders(f)
	case *http2.DataFrame:
		return c.handleData(f)
	case *http2.WindowUpdateFrame:
		return c.handleWindow(f)
	case *http2.SettingsFrame:
		return c.handleSettings(f)
	case *http2.RSTStreamFrame:
		s, err := c.stream(f.StreamID)
		if s != nil {
			s.close(http2.StreamError{StreamID: s.id, Code: f.ErrCode})
		}
		return err
	case *http2.PingFrame:
		if !f.IsAck() {
			c.out.WritePing(true, f.Data)
			c.flush()
		}
	case *http2.PriorityFrame: // priorities are ignored
		if f.StreamDep == f.StreamID {
			return malformed(f.StreamID)
		}
	case *http2.GoAwayFrame:
		c.goAway()
	case *http2.PushPromiseFrame:
		return errProtocol
	}
	return nil
}

// stream returns an open stream. It returns nil for a closed stream, and an error for an idle one.
func (c *conn) stream(id uint32) (*stream, error) {
	if id > c.lastID || id%2 == 0 {
		return nil, errProtocol
	}
	return c.streams[id], nil
}

func malformed(id uint32) error { return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol} }

// handleHeaders starts a request, or handles its trailers.
func (c *conn) handleHeaders(f *http2.MetaHeadersFrame) error {
	id, trailers := f.StreamID, f.StreamEnded() && len(f.PseudoFields()) == 0
	switch s := c.streams[id]; {
	case id%2 == 0:
		return errProtocol
	case s != nil && s.body.complete:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeStreamClosed}
	case s != nil && trailers:
		return s.body.add(nil, true)
	case s != nil, f.HasPriority() && f.Priority.StreamDep == id:
		return malformed(id)
	case id <= c.lastID && trailers: // the response was completed before the request
		return nil
	case id <= c.lastID:
		return errProtocol
	case c.goingAway: // after GOAWAY the client retries on another connection
		c.lastID = id
		return nil
	case len(c.streams) >= maxStreams || c.handlers >= maxHandlers || c.headerSize >= maxHeldHeaderBytes:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeRefusedStream}
	}
	c.lastID = id
	return c.begin(f)
}

func (c *conn) handleData(f *http2.DataFrame) error {
	s, err := c.stream(f.StreamID)
	if err != nil {
		return err
	}
	size := int(f.Length) // includes padding
	if !c.recvWindow.spend(size) {
		return errFlow
	}
	code := http2.ErrCodeStreamClosed
	if s != nil && !s.body.complete {
		if s.body.recvWindow.spend(size) {
			s.body.consumed(size - len(f.Data()))
			return s.body.add(f.Data(), f.StreamEnded())
		}
		code = http2.ErrCodeFlowControl
	}
	c.refund(0, &c.recvWindow, size)
	return http2.StreamError{StreamID: f.StreamID, Code: code}
}

func (c *conn) handleWindow(f *http2.WindowUpdateFrame) error {
	if f.StreamID == 0 {
		if c.window += int64(f.Increment); c.window > maxWindow {
			return errFlow
		}
		c.resume()
		return nil
	}
	s, err := c.stream(f.StreamID)
	if s != nil && !s.adjustWindow(int64(f.Increment)) {
		return http2.StreamError{StreamID: s.id, Code: http2.ErrCodeFlowControl}
	}
	return err
}

func (c *conn) handleSettings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}
	if f.NumSettings() > maxSettings {
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	for i := range f.NumSettings() {
		setting := f.Setting(i)
		if err := setting.Valid(); err != nil {
			return err
		}
		switch setting.ID {
		case http2.SettingHeaderTableSize:
			c.encoder.SetMaxDynamicTableSize(setting.Val)
		case http2.SettingInitialWindowSize:
			for _, s := range c.streams {
				if !s.adjustWindow(int64(setting.Val) - c.streamSendWindow) {
					return errFlow
				}
			}
			c.streamSendWindow = int64(setting.Val)
		}
	}
	c.out.WriteSettingsAck()
	c.flush()
	return nil
}

// reset aborts a stream with RST_STREAM.
func (c *conn) reset(id uint32, code http2.ErrCode) {
	c.out.WriteRSTStream(id, code)
	c.flush()
	if s := c.streams[id]; s != nil {
		s.close(http2.StreamError{StreamID: id, Code: code})
	}
}

// startIdleTimer sends GOAWAY once the connection has had no stream for the server's IdleTimeout.
func (c *conn) startIdleTimer() {
	limit := c.server.IdleTimeout
	if limit <= 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = time.AfterFunc(limit, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		switch left := limit - time.Since(c.idleSince); {
		case c.ending:
		case len(c.streams) > 0:
			c.idle.Reset(limit)
		case left > 0:
			c.idle.Reset(left)
		default:
			c.goAway()
		}
	})
}

// goAway shuts the connection down gracefully: it sends GOAWAY, and closes the connection after the
// last stream.
func (c *conn) goAway() {
	if !c.goingAway {
		c.goingAway = true
		c.out.WriteGoAway(c.servedID, http2.ErrCodeNo, nil)
		c.flush()
	}
	if len(c.streams) == 0 {
		c.finish()
	}
}

// end closes all streams. If reason is a connection error, it sends the code in a GOAWAY frame.
func (c *conn) end(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(reason, http2.ErrFrameTooLarge) {
		reason = http2.ConnectionError(http2.ErrCodeFrameSize)
	}
	if code, ok := reason.(http2.ConnectionError); ok {
		c.out.WriteGoAway(c.servedID, http2.ErrCode(code), nil)
	}
	c.finish()
	for _, s := range c.streams {
		s.close(errGone)
	}
	if c.idle != nil {
		c.idle.Stop()
	}
}
