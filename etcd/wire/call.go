package wire

import (
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// Call is one RPC, carried by one HTTP/2 stream. Its exported methods are for Direct functions.
// Except for Go, they may be called from any goroutine. Responding has no effect once the call has
// ended.
type Call struct {
	conn   *conn
	id     uint32
	header *header
	method *method
	began  time.Time

	// Request reassembly, owned by the reader goroutine.
	partial  []byte  // an incomplete message
	request  message // a unary call's message, held until END_STREAM
	received bool    // request is set

	// The rest is guarded by conn.mu.

	ended   bool    // the client has sent END_STREAM
	credit  int64   // receive window: bytes that the client may still send
	surplus int64   // bytes consumed but not yet returned in a WINDOW_UPDATE
	held    int64   // buffered request bytes; see maxHeldBytes
	served  *stream // set once the call has been handed to its service
	due     int     // stream messages accepted by the Direct function, not yet responded to
	over    bool    // the stream ends as soon as due is 0

	begun    bool          // the response headers are queued
	pending  []byte        // response bytes that are not framed yet
	room     chan struct{} // holds a token when pending has drained; nil if nothing waits for that
	inReady  bool          // the call is in output.ready
	window   int64         // send window: bytes that the client accepts
	answered bool          // only the trailers will follow pending
	failure  []byte        // the encoded error status; nil for OK
	code     codes.Code
	closed   bool // the call is over
}

var (
	errUnread   = status.Error(codes.ResourceExhausted, "too many requests: the client does not read their answers")
	errHeld     = status.Error(codes.ResourceExhausted, "too many requests: the server has no memory for more")
	errStopping = status.Error(codes.Unavailable, "the server is stopping")
	errNone     = status.Error(codes.Internal, "cardinality violation: received no request message from non-client-streaming RPC")
	errSeveral  = status.Error(codes.Internal, "cardinality violation: received multiple request messages for non-client-streaming RPC")
)

// Metadata returns the first value of a request metadata key, or "".
func (c *Call) Metadata(name string) string { return c.header.value(name) }

// Peer returns the client's address and authentication information.
func (c *Call) Peer() *peer.Peer { return c.conn.peer }

// Timeout returns the client's grpc-timeout, which counts from the start of the call. It returns
// false if the client set none.
func (c *Call) Timeout() (time.Duration, bool) { return c.header.timeout, c.header.deadline }

// Go runs slow work in a new goroutine that the connection waits for. Only a Direct function may
// call it, and only before it returns.
func (c *Call) Go(f func()) {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.conn.employ(f)
}

// Answer sends the response of a unary call and ends the call with status OK. encode must append a
// message of size bytes to dst, and must not retain dst.
func (c *Call) Answer(size int, encode func(dst []byte) []byte) { c.reply(size, encode, true) }

// Send sends the response to one message of a stream. The arguments are as for Answer.
func (c *Call) Send(size int, encode func(dst []byte) []byte) { c.reply(size, encode, false) }

// Fail ends the call with the gRPC status of err.
func (c *Call) Fail(err error) {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.fail(err)
}

// maxInline is the largest message that is encoded directly into the write buffer.
const maxInline = 8 << 10

func (c *Call) reply(size int, encode func([]byte) []byte, last bool) {
	var large []byte
	if size > maxInline { // encode outside the lock, so that other calls are not blocked
		large = frameMessage(encode(make([]byte, prefixSize, prefixSize+size)))
	}
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if c.closed || c.answered {
		return
	}
	c.begin()
	if large != nil {
		c.push(large)
	} else {
		c.append(size, encode)
	}
	if last {
		c.finish(nil)
	} else {
		c.due--
		c.complete()
	}
	c.conn.signalOrDefer()
}

// end ends a stream with status OK once all outstanding responses have been sent.
func (c *Call) end() {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if !c.closed && !c.answered {
		c.over = true
		c.complete()
		c.conn.signal()
	}
}

func (c *Call) complete() {
	if c.over && c.due == 0 {
		c.finish(nil)
	}
}

// append encodes a message directly into the write buffer if it fits, and otherwise passes it to
// push.
func (c *Call) append(size int, encode func([]byte) []byte) {
	o := &c.conn.output
	if !c.fits(int64(prefixSize + size)) {
		c.push(frameMessage(encode(make([]byte, prefixSize, prefixSize+size))))
		return
	}
	o.reserve(size)
	at := len(o.queued)
	o.queued = append(appendFrameHeader(o.queued, 0, http2.FrameData, 0, c.id), make([]byte, prefixSize)...)
	o.queued = encode(o.queued)
	n := len(frameMessage(o.queued[at+frameHeader:]))
	putFrameHeader(o.queued[at:], n, http2.FrameData, 0, c.id)
	c.sent(int64(n))
}

// sent charges n framed bytes to the send windows.
func (c *Call) sent(n int64) {
	c.window -= n
	c.conn.window -= n
	c.conn.spoke = true
}

// frameMessage fills in the gRPC prefix, for which the first prefixSize bytes of b are reserved.
func frameMessage(b []byte) []byte {
	b[0] = 0
	binary.BigEndian.PutUint32(b[1:], uint32(len(b)-prefixSize))
	return b
}

// fits reports whether n bytes can be queued now as a single frame.
func (c *Call) fits(n int64) bool {
	return len(c.pending) == 0 && n <= c.window && n <= c.conn.window && n <= int64(c.conn.maxFrame) && len(c.conn.queued) < maxQueuedBytes
}

// begin queues the response headers, unless that was already done.
func (c *Call) begin() {
	if c.begun {
		return
	}
	c.begun = true
	c.conn.block(c.id, false, func(dst []byte) []byte {
		return c.conn.fields.first(dst, c.header.subtype, c.served.headerFields())
	})
}

// push queues a message, or keeps it in pending until flow control allows it. It takes ownership of
// the slice.
func (c *Call) push(message []byte) {
	o := &c.conn.output
	if n := int64(len(message)); c.fits(n) {
		o.queued = append(appendFrameHeader(o.queued, len(message), http2.FrameData, 0, c.id), message...)
		c.sent(n)
		return
	}
	o.unreadBytes += int64(len(message))
	if len(c.pending) == 0 {
		c.pending = message
	} else {
		c.pending = append(c.pending, message...)
	}
	o.enqueue(c)
}

// drained is called when pending becomes empty.
func (c *Call) drained() {
	if c.answered {
		c.conn.unread--
		c.queueTrailers()
	}
	notify(c.room)
}

func (c *Call) fail(err error) {
	if c.closed || c.answered {
		return
	}
	s := statusOf(err)
	if c.code = s.Code(); c.code == codes.OK {
		c.finish(nil)
	} else {
		c.finish(failure(s))
	}
	c.conn.signal()
}

// finish records the call's final status. The trailers are sent once pending has drained.
func (c *Call) finish(failure []byte) {
	c.answered, c.failure = true, failure
	if len(c.pending) > 0 {
		c.conn.unread++
		return
	}
	c.queueTrailers()
}

// queueTrailers queues the trailers and closes the call.
func (c *Call) queueTrailers() {
	fields := &c.conn.fields
	c.conn.block(c.id, true, func(dst []byte) []byte {
		if !c.begun {
			dst = fields.first(dst, c.header.subtype, c.served.headerFields())
		}
		return fields.last(dst, c.failure, c.served.trailerFields())
	})
	if !c.ended { // tell the client to stop sending
		c.conn.resetStream(c.id, http2.ErrCodeNo)
	}
	c.forget()
}

// abandon closes the call without a response, because the stream was reset or the client is gone.
func (c *Call) abandon() {
	if c.answered && len(c.pending) > 0 {
		c.conn.unread--
	}
	c.conn.unreadBytes -= int64(len(c.pending))
	c.pending = nil
	if c.inReady { // fill would not drop it while the connection's window is closed
		c.inReady, c.conn.ready = false, slices.DeleteFunc(c.conn.ready, func(other *Call) bool { return other == c })
	}
	notify(c.room)
	if !c.answered {
		c.code = codes.Canceled
	}
	c.forget()
}

func (c *Call) forget() {
	if c.closed {
		return
	}
	c.closed = true
	delete(c.conn.calls, c.id)
	c.release(c.held)
	if c.served != nil {
		c.served.cancel()
	} else if c.method.over != nil {
		c.method.over(c, c.code, time.Since(c.began))
	}
	c.conn.closeIfDrained()
}

// refuse rejects a request before it reaches a service.
func (c *Call) refuse(r *refusal, ended bool) error {
	if r.reset != 0 {
		return http2.StreamError{StreamID: c.id, Code: r.reset}
	}
	c.conn.block(c.id, true, func(dst []byte) []byte {
		dst = c.conn.fields.start(dst)
		dst = appendField(dst, ":status", strconv.Itoa(r.http))
		dst = appendField(dst, "content-type", "application/grpc"+c.header.subtype)
		return append(dst, failure(r.Status)...)
	})
	if !ended {
		c.conn.resetStream(c.id, http2.ErrCodeNo)
	}
	return nil
}

// message is a request message.
type message struct {
	body       []byte
	compressed bool
	held       int64 // its share of Call.held; if 0, body aliases the current frame
}

// keep returns a message that stays valid after the current frame, copying it if necessary.
func (c *Call) keep(m message) (message, error) {
	if m.held == 0 {
		m.body = append([]byte(nil), m.body...)
		m.held = int64(prefixSize + len(m.body))
		return m, c.hold(m.held)
	}
	return m, nil
}

func (c *Call) hold(n int64) error {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	return c.holdLocked(n)
}

func (c *Call) holdLocked(n int64) error {
	if c.closed {
		return nil
	}
	c.held += n
	c.conn.held += n
	if c.conn.server.held.Add(n) > maxHeldBytes && c.conn.held > fairHeldBytes {
		return errHeld
	}
	return nil
}

// release returns n consumed bytes to the memory budget. The caller holds conn.mu.
func (c *Call) release(n int64) {
	n = min(n, c.held)
	c.held -= n
	c.conn.held -= n
	c.conn.server.held.Add(-n)
}

// receive processes the payload of a DATA frame. It runs on the reader goroutine.
func (c *Call) receive(data []byte, ended bool) error {
	for len(data) > 0 {
		m, rest, complete, err := c.next(data)
		if err != nil {
			c.Fail(err)
			return nil
		}
		if !complete {
			break
		}
		data = rest
		if c.method.unary != nil {
			err = c.receiveRequest(m, ended && len(rest) == 0)
		} else {
			err = c.receiveMessage(m)
		}
		if err != nil {
			c.Fail(err)
			return nil
		}
	}
	if !ended {
		return nil
	}
	c.conn.mu.Lock()
	if c.ended {
		c.conn.mu.Unlock()
		return nil
	}
	c.ended = true
	served, unfinished := c.served, len(c.partial) > 0
	if served != nil {
		served.truncated = unfinished
		notify(served.arrived)
	}
	c.conn.mu.Unlock()
	switch {
	case served != nil:
	case unfinished:
		c.Fail(status.Error(codes.Internal, "unexpected EOF"))
	case c.method.unary == nil: // the Direct function accepted every message of the stream
		c.end()
	case !c.received:
		c.Fail(errNone)
	default:
		c.dispatch(c.request)
	}
	return nil
}

// next takes one message off the front of data. If the message is incomplete, it buffers data.
func (c *Call) next(data []byte) (m message, rest []byte, complete bool, err error) {
	if len(c.partial) == 0 && len(data) >= prefixSize {
		size, err := c.sizeOf(data)
		if err != nil {
			return m, nil, false, err
		}
		if end := prefixSize + size; len(data) >= end {
			return message{body: data[prefixSize:end:end], compressed: data[0] == 1}, data[end:], true, nil
		}
	}
	before := len(c.partial)
	if missing := prefixSize - len(c.partial); missing > 0 {
		n := min(missing, len(data))
		c.partial, data = append(c.partial, data[:n]...), data[n:]
	}
	if len(c.partial) >= prefixSize {
		size, err := c.sizeOf(c.partial)
		if err != nil {
			return m, nil, false, err
		}
		n := min(prefixSize+size-len(c.partial), len(data))
		c.partial, data = append(c.partial, data[:n]...), data[n:]
		complete = len(c.partial) == prefixSize+size
	}
	if err := c.hold(int64(len(c.partial) - before)); err != nil || !complete {
		return m, nil, false, err
	}
	m = message{body: c.partial[prefixSize:], compressed: c.partial[0] == 1, held: int64(len(c.partial))}
	c.partial = nil
	return m, data, true, nil
}

// sizeOf validates a message's prefix and returns the message's length.
func (c *Call) sizeOf(prefix []byte) (int, error) {
	if prefix[0] > 1 {
		return 0, status.Errorf(codes.Internal, "grpc: received unexpected payload format %d", prefix[0])
	}
	if prefix[0] == 1 && (c.header.encoding == "" || c.header.encoding == "identity") {
		return 0, status.Error(codes.Internal, "grpc: compressed flag set with identity or empty encoding")
	}
	size, limit := binary.BigEndian.Uint32(prefix[1:]), c.conn.server.cfg.MaxMessageBytes
	if int64(size) > int64(limit) {
		return 0, status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", size, limit)
	}
	return int(size), nil
}

// receiveRequest handles the message of a unary call, which is dispatched at END_STREAM.
func (c *Call) receiveRequest(m message, last bool) error {
	if c.received {
		return errSeveral
	}
	c.received = true
	if last {
		c.conn.mu.Lock()
		c.ended = true
		c.conn.mu.Unlock()
		c.dispatch(m)
		return nil
	}
	var err error
	c.request, err = c.keep(m)
	return err
}

// dispatch offers a complete unary request to the Direct function, and falls back to the service.
func (c *Call) dispatch(m message) {
	if c.method.direct != nil && !m.compressed && c.method.direct(c, m.body) {
		return
	}
	m, err := c.keep(m)
	if err != nil {
		c.Fail(err)
		return
	}
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if !c.closed && !c.answered {
		c.start(func(s *stream) { s.serveUnary(m) })
	}
}

// receiveMessage handles one message of a streaming call.
func (c *Call) receiveMessage(m message) error {
	c.conn.mu.Lock()
	// If responses are blocked by flow control, hand the stream to the service, which can block and
	// so applies backpressure.
	direct := c.served == nil && len(c.pending) == 0 && !m.compressed
	if direct {
		c.due++
	}
	c.conn.mu.Unlock()
	if direct {
		took := c.method.direct(c, m.body)
		c.conn.mu.Lock()
		if took {
			c.read(int64(prefixSize+len(m.body)), m.held)
			c.conn.mu.Unlock()
			return nil
		}
		c.due--
		c.conn.mu.Unlock()
	}
	m, err := c.keep(m)
	if err != nil {
		return err
	}
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if c.closed || c.answered {
		return nil
	}
	if c.served == nil {
		c.start((*stream).serve)
	}
	c.served.inbox = append(c.served.inbox, m)
	notify(c.served.arrived)
	return nil
}

// read records that a stream message was consumed, and sends a WINDOW_UPDATE once a quarter of the
// window has been consumed.
func (c *Call) read(size, held int64) {
	c.release(held)
	if c.surplus += size; c.surplus >= c.conn.server.window()/4 && !c.ended && !c.closed {
		c.conn.grant(c.id, c.surplus)
		c.credit += c.surplus
		c.surplus = 0
		c.conn.signal()
	}
}

// notify does a non-blocking send on a channel of capacity one.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
