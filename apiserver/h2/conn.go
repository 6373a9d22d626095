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

// conn is one client's connection. One goroutine reads it (run), one writes to it (writeLoop), and each request has one for its handler.
type conn struct {
	server  *http.Server
	net     net.Conn
	socket  *socket // below net
	handler http.Handler
	base    context.Context // has the values of all requests; each is cancelled by its stream
	tls     *tls.ConnectionState
	remote  string
	in      *http2.Framer // the reading goroutine's

	// mu guards the rest, and the streams. It is never held while waiting for the network or for a handler.
	mu       sync.Mutex
	streams  map[uint32]*stream // that are not closed
	lastID   uint32             // of a stream that began
	servedID uint32             // and of one that got a handler
	handlers int                // that run
	credit   credit             // of all bodies together
	leaving  bool               // the client was told that no new stream is served
	quiet    time.Time          // since when there is no stream
	idle     *time.Timer        // nil without an IdleTimeout
	output
}

var (
	errProtocol = http2.ConnectionError(http2.ErrCodeProtocol)
	errFlow     = http2.ConnectionError(http2.ErrCodeFlowControl)
	errGone     = errors.New("the client is gone")
)

func newConn(server *http.Server, secured net.Conn, below *socket, handler http.Handler) *conn {
	c := &conn{
		server: server, net: secured, socket: below, handler: handler, base: context.Background(), remote: secured.RemoteAddr().String(),
		in: http2.NewFramer(nil, secured), streams: map[uint32]*stream{}, credit: credit{left: connectionWindow}, quiet: time.Now(),
	}
	if h, ok := handler.(interface{ BaseContext() context.Context }); ok { // so net/http hands it to any TLSNextProto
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

// run serves the connection until it has ended, and all its handlers. When serving ends, the client is told to leave.
func (c *conn) run(serving context.Context) {
	var writer sync.WaitGroup
	c.net.SetReadDeadline(time.Now().Add(helloTime))
	writer.Go(c.writeLoop)
	err := c.hello()
	if err == nil {
		c.watchIdleness()
		stop := context.AfterFunc(serving, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.leave()
		})
		err = c.read()
		stop()
	}
	c.end(err)
	// Were the socket closed with something unread, the client might lose what we said last.
	late := time.AfterFunc(farewellTime, func() { c.socket.Close() })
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

func (c *conn) hello() error {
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

// read handles frames until one of them, or the network, ends the connection.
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

// receive takes a frame, or the reason why there is none. What is wrong with only one stream ends only that.
func (c *conn) receive(header http2.FrameHeader, frame http2.Frame, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		err = c.handle(frame)
	}
	if wrong, ok := err.(http2.StreamError); ok {
		if header.Type == http2.FrameHeaders {
			c.lastID = max(c.lastID, wrong.StreamID) // its body may be on the way
		}
		c.reset(wrong.StreamID, wrong.Code)
		err = nil
	}
	for c.queuedBytes() > maxBacklogBytes && !c.ending { // the client asks for more than it reads
		c.flush()
		c.progress.Wait()
	}
	if c.failed {
		return errGone // what TLS has read ahead could not be answered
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
	case *http2.PriorityFrame: // priorities mean nothing here
		if f.StreamDep == f.StreamID {
			return malformed(f.StreamID)
		}
	case *http2.GoAwayFrame:
		c.leave()
	case *http2.PushPromiseFrame:
		return errProtocol
	}
	return nil
}

// stream returns nil for one that is closed, and an error too for one that has not begun.
func (c *conn) stream(id uint32) (*stream, error) {
	if id > c.lastID || id%2 == 0 {
		return nil, errProtocol
	}
	return c.streams[id], nil
}

func malformed(id uint32) error { return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol} }

// handleHeaders begins a request, or ends its body.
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
	case id <= c.lastID && trailers: // it was answered before its end
		return nil
	case id <= c.lastID:
		return errProtocol
	case c.leaving: // the client knows that it has to ask elsewhere
		c.lastID = id
		return nil
	case len(c.streams) >= maxStreams || c.handlers >= maxHandlers:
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
	size := int(f.Length) // with the padding
	if !c.credit.spend(size) {
		return errFlow
	}
	code := http2.ErrCodeStreamClosed
	if s != nil && !s.body.complete {
		if s.body.credit.spend(size) {
			s.body.consumed(size - len(f.Data()))
			return s.body.add(f.Data(), f.StreamEnded())
		}
		code = http2.ErrCodeFlowControl
	}
	c.refund(0, &c.credit, size)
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
	if s != nil && !s.widen(int64(f.Increment)) {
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
				if !s.widen(int64(setting.Val) - c.firstWindow) {
					return errFlow
				}
			}
			c.firstWindow = int64(setting.Val)
		}
	}
	c.out.WriteSettingsAck()
	c.flush()
	return nil
}

// reset tells the client that a stream is over before its time.
func (c *conn) reset(id uint32, code http2.ErrCode) {
	c.out.WriteRSTStream(id, code)
	c.flush()
	if s := c.streams[id]; s != nil {
		s.close(http2.StreamError{StreamID: id, Code: code})
	}
}

// watchIdleness has the client leave when it has had no stream for the server's IdleTimeout.
func (c *conn) watchIdleness() {
	limit := c.server.IdleTimeout
	if limit <= 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = time.AfterFunc(limit, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		switch left := limit - time.Since(c.quiet); {
		case c.ending:
		case len(c.streams) > 0:
			c.idle.Reset(limit)
		case left > 0:
			c.idle.Reset(left)
		default:
			c.leave()
		}
	})
}

// leave serves no new stream, and ends the connection after the last one.
func (c *conn) leave() {
	if !c.leaving {
		c.leaving = true
		c.out.WriteGoAway(c.servedID, http2.ErrCodeNo, nil)
		c.flush()
	}
	if len(c.streams) == 0 {
		c.finish()
	}
}

// end closes all streams, and tells the client what it did wrong, if that is the reason.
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
