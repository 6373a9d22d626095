package wire

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
)

// conn is one client connection. It has two goroutines: the reader (see run), and writeLoop, which
// writes the output of other goroutines while the reader is blocked.
type conn struct {
	server *Server
	net    net.Conn
	peer   *peer.Peer
	ctx    context.Context // the parent of all call contexts
	cancel context.CancelFunc

	// Owned by the reader goroutine.
	framer     *http2.Framer
	headers    *headerReader
	credit     int64 // receive window: bytes that the client may still send
	idleFrames int   // since the last request

	frames  atomic.Uint32  // number of frames received
	serving sync.WaitGroup // running handlers

	// mu guards the rest, and the fields of Call that say so. It is held only briefly, and never
	// while blocked on the network.
	mu      sync.Mutex
	calls   map[uint32]*Call
	lastID  uint32 // the highest stream ID that the client has opened
	running int    // number of running handlers
	held    int64  // buffered request bytes of all calls; see maxHeldBytes
	goAway  goAwayState
	output
	alive
}

// goAwayState is the state of a connection's graceful shutdown, which uses two GOAWAY frames (RFC
// 9113, section 6.8).
type goAwayState int

const (
	goAwayNone      goAwayState = iota
	goAwayAnnounced             // first GOAWAY sent; new calls may still be in transit
	goAwayFinal                 // final GOAWAY sent; new calls are ignored
)

var errEnded = errors.New("the last call has ended")

// newConn wraps a connection whose handshake is complete. tryWrite is the result of NonBlocking and
// may be nil.
func newConn(running context.Context, s *Server, secured net.Conn, info credentials.AuthInfo, tryWrite func([]byte) int) *conn {
	c := &conn{
		server: s, net: secured,
		peer:   &peer.Peer{Addr: secured.RemoteAddr(), LocalAddr: secured.LocalAddr(), AuthInfo: info},
		credit: connectionWindow,
		calls:  map[uint32]*Call{},
	}
	c.ctx, c.cancel = context.WithCancel(peer.NewContext(running, c.peer))
	c.headers = newHeaderReader(s)
	c.output.init(&c.mu, tryWrite)
	c.framer = http2.NewFramer(&c.output, bufio.NewReaderSize(reader{c}, 32<<10))
	c.framer.SetReuseFrames()
	c.framer.SetMaxReadFrameSize(maxFrameSize)
	// These only append to the write buffer, so they cannot fail.
	_ = c.framer.WriteSettings(s.settings()...)
	_ = c.framer.WriteWindowUpdate(0, connectionWindow-65_535)
	return c
}

// run serves the connection until it ends, and returns the cause.
func (c *conn) run() error {
	writing := make(chan struct{})
	go func() {
		defer close(writing)
		c.writeLoop()
	}()
	c.watch()
	err := c.read()
	c.cancel()
	c.net.SetWriteDeadline(time.Now().Add(goAwayTimeout))
	c.mu.Lock()
	c.timer.Stop()
	c.ready = nil // so that abandon need not search it
	for _, call := range c.calls {
		call.abandon()
	}
	c.sendErrorGoAway(err)
	c.close()
	c.mu.Unlock()
	<-writing
	// Closing a socket with unread data resets it, and the client could lose our last frames.
	// writeLoop has set a read deadline.
	_, _ = io.Copy(io.Discard, c.net)
	c.serving.Wait()
	return err
}

// sendErrorGoAway sends a GOAWAY with an error code if the connection ends because of a protocol
// violation.
func (c *conn) sendErrorGoAway(err error) {
	code := http2.ErrCodeNo
	var broken http2.ConnectionError
	switch {
	case errors.As(err, &broken):
		code = http2.ErrCode(broken)
	case errors.Is(err, http2.ErrFrameTooLarge):
		code = http2.ErrCodeFrameSize
	case errors.Is(err, errPings):
		code = http2.ErrCodeEnhanceYourCalm
	default:
		return
	}
	_ = c.framer.WriteGoAway(c.lastID, code, []byte(err.Error()))
}

// read handles frames until a connection error or a network error occurs.
func (c *conn) read() error {
	if err := c.readPreface(); err != nil {
		return err
	}
	for {
		frame, err := c.framer.ReadFrame()
		if err == nil {
			err = c.handle(frame)
		}
		var bad http2.StreamError
		switch {
		case err == nil:
		case errors.As(err, &bad):
			if err := c.reset(bad); err != nil {
				return err
			}
		default:
			return err
		}
		if err := c.await(); err != nil {
			return err
		}
	}
}

func (c *conn) readPreface() error {
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(reader{c}, preface); err != nil {
		return err
	}
	if string(preface) != http2.ClientPreface {
		return errors.New("the client does not speak HTTP/2")
	}
	frame, err := c.framer.ReadFrame()
	if err != nil {
		return err
	}
	if _, ok := frame.(*http2.SettingsFrame); !ok {
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	if err := c.net.SetDeadline(time.Time{}); err != nil {
		return err
	}
	return c.handle(frame)
}

func (c *conn) handle(frame http2.Frame) error {
	c.frames.Add(1)
	switch f := frame.(type) {
	case *http2.DataFrame:
		return c.handleData(f)
	case *http2.HeadersFrame:
		return c.handleHeaders(f)
	case *http2.WindowUpdateFrame:
		return c.handleWindow(f)
	case *http2.RSTStreamFrame:
		c.mu.Lock()
		defer c.mu.Unlock()
		if f.StreamID > c.lastID {
			return http2.ConnectionError(http2.ErrCodeProtocol)
		}
		if call := c.calls[f.StreamID]; call != nil {
			call.abandon()
			return nil
		}
		return c.idle()
	case *http2.PingFrame:
		return c.handlePing(f)
	case *http2.SettingsFrame:
		return c.handleSettings(f)
	case *http2.PushPromiseFrame:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	default: // PRIORITY, GOAWAY and unknown frame types
		return c.idle()
	}
}

// idle counts a frame that does no useful work; see maxIdleFrames.
func (c *conn) idle() error {
	if c.idleFrames++; c.idleFrames > maxIdleFrames {
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	return nil
}

// handleHeaders starts a call. HEADERS on an open stream are trailers, which end the request. Their
// content has no meaning in gRPC.
func (c *conn) handleHeaders(f *http2.HeadersFrame) error {
	id, ended, block := f.StreamID, f.StreamEnded(), f.HeaderBlockFragment()
	if !f.HeadersEnded() {
		var err error
		if block, err = c.readFragments(append([]byte(nil), block...)); err != nil {
			return err
		}
	}
	h, err := c.headers.read(block)
	if err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	call, err := c.begin(id, h, ended)
	if err != nil || call == nil || !ended {
		return err
	}
	return call.receive(nil, true)
}

// begin returns the call that a header block belongs to, or nil if nothing is left to do for it.
func (c *conn) begin(id uint32, h *header, ended bool) (*Call, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.calls[id]; call != nil { // trailers
		if !ended || call.ended {
			return nil, http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
		}
		return call, nil
	}
	switch {
	case id%2 == 0:
		return nil, http2.ConnectionError(http2.ErrCodeProtocol)
	case id <= c.lastID: // trailers for a call that has ended
		return nil, c.idle()
	}
	c.lastID = id
	c.idleFrames = 0
	if c.goAway == goAwayFinal {
		return nil, nil // the GOAWAY has told the client to retry elsewhere
	}
	if uint32(len(c.calls)) >= c.server.cfg.MaxCalls {
		return nil, http2.StreamError{StreamID: id, Code: http2.ErrCodeRefusedStream}
	}
	call := &Call{conn: c, id: id, header: h, method: h.method, began: time.Now(), window: c.initialWindow, credit: c.server.window()}
	if h.refusal != nil {
		return nil, call.refuse(h.refusal, ended)
	}
	c.calls[id] = call
	if call.method.opened != nil {
		call.method.opened()
	}
	switch {
	case c.unread > maxUnread && c.unreadBytes > maxUnreadBytes:
		call.fail(errUnread)
		return nil, nil
	case h.size > freeHeaderBytes && call.holdLocked(int64(h.size)) != nil:
		call.fail(errHeld)
		return nil, nil
	case call.method.unary == nil && call.method.direct == nil:
		call.start((*stream).serve)
	}
	return call, nil
}

// readFragments reads the CONTINUATION frames that complete a header block.
func (c *conn) readFragments(block []byte) ([]byte, error) {
	for range maxFragments {
		frame, err := c.framer.ReadFrame()
		if err != nil {
			return nil, err
		}
		f, ok := frame.(*http2.ContinuationFrame)
		if !ok {
			return nil, http2.ConnectionError(http2.ErrCodeProtocol)
		}
		block = append(block, f.HeaderBlockFragment()...)
		if len(block) > maxHeaderBytes {
			break
		}
		if f.HeadersEnded() {
			return block, nil
		}
	}
	return nil, http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
}

func (c *conn) handleData(f *http2.DataFrame) error {
	size := int64(f.Length)
	if c.credit -= size; c.credit < 0 {
		return http2.ConnectionError(http2.ErrCodeFlowControl)
	}
	c.mu.Lock()
	if c.credit < connectionWindow/2 {
		c.grant(0, connectionWindow-c.credit)
		c.credit = connectionWindow
	}
	call, known := c.calls[f.StreamID], f.StreamID <= c.lastID
	if call != nil && call.answered { // only its response is left, so buffer no more of its request
		call = nil
	}
	if call != nil {
		if call.credit -= size; call.credit < 0 {
			c.mu.Unlock()
			return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
		}
		if padding := size - int64(len(f.Data())); padding > 0 {
			call.credit += padding
			c.grant(f.StreamID, padding)
		}
	}
	c.mu.Unlock()
	switch {
	case !known:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	case call == nil, len(f.Data()) == 0 && !f.StreamEnded(): // the call has ended, or the frame is empty
		return c.idle()
	}
	c.idleFrames = 0
	return call.receive(f.Data(), f.StreamEnded())
}

func (c *conn) handleWindow(f *http2.WindowUpdateFrame) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.StreamID == 0 {
		if c.window += int64(f.Increment); c.window > maxWindow {
			return http2.ConnectionError(http2.ErrCodeFlowControl)
		}
		return nil
	}
	if f.StreamID > c.lastID {
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	call := c.calls[f.StreamID]
	if call == nil {
		return c.idle()
	}
	if call.window += int64(f.Increment); call.window > maxWindow {
		return http2.StreamError{StreamID: f.StreamID, Code: http2.ErrCodeFlowControl}
	}
	c.enqueue(call)
	return nil
}

func (c *conn) handleSettings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return c.idle()
	}
	if f.NumSettings() > maxSettings {
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	if err := c.idle(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	err := f.ForeachSetting(func(s http2.Setting) error {
		if err := s.Valid(); err != nil {
			return err
		}
		switch s.ID {
		case http2.SettingHeaderTableSize:
			c.fields.resize(s.Val)
		case http2.SettingMaxFrameSize:
			c.maxFrame = min(int(s.Val), maxFrameSize)
		case http2.SettingInitialWindowSize:
			change := int64(s.Val) - c.initialWindow
			c.initialWindow = int64(s.Val)
			for _, call := range c.calls {
				if call.window += change; call.window > maxWindow {
					return http2.ConnectionError(http2.ErrCodeFlowControl)
				}
				c.enqueue(call)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.framer.WriteSettingsAck()
}

// await applies backpressure. It blocks the reader while too much output is queued or too many
// handlers of reset streams are running.
func (c *conn) await() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queued) > maxBacklogBytes || c.running > len(c.calls)+maxAbandoned {
		if c.failed != nil {
			return c.failed
		}
		c.reading = false
		c.signal()
		c.progress.Wait()
		c.reading = true
	}
	if c.goAway == goAwayFinal && len(c.calls) == 0 {
		return errEnded
	}
	return nil
}

// reset handles a stream error by closing the call and sending RST_STREAM.
func (c *conn) reset(e http2.StreamError) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.calls[e.StreamID]; call != nil {
		call.abandon()
	}
	if err := c.framer.WriteRSTStream(e.StreamID, e.Code); err != nil {
		return fmt.Errorf("reset call %d: %w", e.StreamID, err)
	}
	return c.idle()
}

// drain starts a graceful shutdown by sending the first GOAWAY and a ping. New calls are still
// accepted until the client acknowledges the ping or goAwayTimeout has passed.
func (c *conn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.goAway != goAwayNone {
		return
	}
	c.goAway = goAwayAnnounced
	_ = c.framer.WriteGoAway(maxWindow, http2.ErrCodeNo, []byte("graceful_stop")) // maxWindow is also the highest stream ID
	_ = c.framer.WritePing(false, farewellPing)
	c.signal()
	time.AfterFunc(goAwayTimeout, c.sendFinalGoAway)
}

// sendFinalGoAway sends the final GOAWAY. The connection accepts no new calls and closes after the
// last one.
func (c *conn) sendFinalGoAway() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.goAway == goAwayFinal {
		return
	}
	c.goAway = goAwayFinal
	_ = c.framer.WriteGoAway(c.lastID, http2.ErrCodeNo, nil)
	for _, call := range c.calls {
		if call.served == nil && call.method.unary == nil { // a stream that only the Direct function has served
			call.fail(errStopping)
		}
	}
	c.closeIfDrained()
}

// closeIfDrained closes the connection if the final GOAWAY was sent and no call remains.
func (c *conn) closeIfDrained() {
	if c.goAway == goAwayFinal && len(c.calls) == 0 {
		c.ending = true
		c.signal()
	}
}
