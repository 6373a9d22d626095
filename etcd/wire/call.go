package wire

import (
	"encoding/binary"
	"strconv"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// Call is one call of a client, an HTTP/2 stream. Its exported methods are for Direct functions, and may be called from any goroutine; after the
// call's end they do nothing.
type Call struct {
	conn   *conn
	id     uint32
	header *header
	method *method
	began  time.Time

	// The reading goroutine's: what came of the client's messages.
	partial  []byte  // the beginning of one
	request  message // of a unary call, until the client has said that it is the only one
	received bool    // request is set

	// The rest is guarded by conn.mu.

	ended   bool    // no more messages will come
	credit  int64   // what the client may still send
	surplus int64   // what it may send besides, but was not told yet
	held    int64   // bytes of messages that nobody has read yet, see maxHeldBytes
	served  *stream // the service, if it has the call
	due     int     // messages of a stream that the Direct function took and has not answered
	over    bool    // but for their answers, a stream has ended

	begun    bool          // the answer has begun
	pending  []byte        // messages of the answer that are not in frames yet
	room     chan struct{} // has a token if nothing is pending any more; nil if nobody waits for that
	inReady  bool          // the call is in output.ready
	window   int64         // what the client accepts
	answered bool          // nothing will follow pending but the status
	failure  []byte        // header fields of that status; nil: success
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

// Metadata returns the first value that the client sent under a name, or "".
func (c *Call) Metadata(name string) string { return c.header.value(name) }

// Peer tells who the client is.
func (c *Call) Peer() *peer.Peer { return c.conn.peer }

// Timeout returns how long the client will wait from the beginning of the call on, and false if it did not say.
func (c *Call) Timeout() (time.Duration, bool) { return c.header.timeout, c.header.deadline }

// Go runs what takes longer in a goroutine of its own. Only a Direct function may call it, before it returns.
func (c *Call) Go(f func()) {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.conn.employ(f)
}

// Answer ends a unary call with success. Encode appends the message, which has so many bytes, to what it is given, and keeps nothing of it.
func (c *Call) Answer(size int, encode func(dst []byte) []byte) { c.reply(size, encode, true) }

// Send answers one message of a stream with another.
func (c *Call) Send(size int, encode func(dst []byte) []byte) { c.reply(size, encode, false) }

// Fail ends the call with the status that the error stands for.
func (c *Call) Fail(err error) {
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	c.fail(err)
}

// maxInline is the size up to which a message is encoded where it is sent from.
const maxInline = 8 << 10

func (c *Call) reply(size int, encode func([]byte) []byte, last bool) {
	var large []byte
	if size > maxInline { // nobody else should wait for this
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
	c.conn.spoken()
}

// end ends a stream with success, as soon as no answer is due.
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

// append sends a message that is encoded where it is sent from, or keeps it as push does.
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

// sent notes that so much of the answer is in frames.
func (c *Call) sent(n int64) {
	c.window -= n
	c.conn.window -= n
	c.conn.spoke = true
}

// frameMessage fills in the prefix of a message that was encoded behind room for it.
func frameMessage(b []byte) []byte {
	b[0] = 0
	binary.BigEndian.PutUint32(b[1:], uint32(len(b)-prefixSize))
	return b
}

// fits reports whether n bytes can go now, in one frame.
func (c *Call) fits(n int64) bool {
	return len(c.pending) == 0 && n <= c.window && n <= c.conn.window && n <= int64(c.conn.maxFrame) && len(c.conn.queued) < maxQueuedBytes
}

// begin sends the first header fields, once.
func (c *Call) begin() {
	if c.begun {
		return
	}
	c.begun = true
	c.conn.block(c.id, false, func(dst []byte) []byte {
		return c.conn.fields.first(dst, c.header.subtype, c.served.headerFields())
	})
}

// push sends a message, or keeps it until the client has room. It takes over the memory.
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

// drained is called when nothing is pending any more.
func (c *Call) drained() {
	if c.answered {
		c.conn.unread--
		c.conclude()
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

// finish says that the status is all that remains to be sent.
func (c *Call) finish(failure []byte) {
	c.answered, c.failure = true, failure
	if len(c.pending) > 0 {
		c.conn.unread++
		return
	}
	c.conclude()
}

// conclude sends the status and ends the call.
func (c *Call) conclude() {
	fields := &c.conn.fields
	c.conn.block(c.id, true, func(dst []byte) []byte {
		if !c.begun {
			dst = fields.first(dst, c.header.subtype, c.served.headerFields())
		}
		return fields.last(dst, c.failure, c.served.trailerFields())
	})
	if !c.ended { // what the client still has to say is of no interest
		c.conn.resetStream(c.id, http2.ErrCodeNo)
	}
	c.forget()
}

// abandon ends the call without an answer: the client does not want it, or is gone.
func (c *Call) abandon() {
	if c.answered && len(c.pending) > 0 {
		c.conn.unread--
	}
	c.conn.unreadBytes -= int64(len(c.pending))
	c.pending = nil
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
	c.conn.settle()
}

// refuse answers a request that reaches no service.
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

// message is one of the client's.
type message struct {
	body       []byte
	compressed bool
	held       int64 // what it counts for in Call.held; 0: body is part of a frame, and valid as long as that
}

// keep makes a message that stays.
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

// release notes that n held bytes were read. conn.mu is locked.
func (c *Call) release(n int64) {
	n = min(n, c.held)
	c.held -= n
	c.conn.held -= n
	c.conn.server.held.Add(-n)
}

// receive takes what came in a frame. It runs on the reading goroutine.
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
	case c.method.unary == nil: // a stream of which the Direct function took all messages
		c.end()
	case !c.received:
		c.Fail(errNone)
	default:
		c.dispatch(c.request)
	}
	return nil
}

// next takes one message off the front of data, or keeps data until there is more.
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

// sizeOf checks the prefix of a message.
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

// receiveRequest takes the message of a unary call, which is complete when the client has no more.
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

// dispatch has a complete unary call answered.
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

// receiveMessage takes a message of a stream.
func (c *Call) receiveMessage(m message) error {
	c.conn.mu.Lock()
	// While the client has no room for answers, the service has the stream: it waits.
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

// read notes that a message of a stream was read, so that the client may send more.
func (c *Call) read(size, held int64) {
	c.release(held)
	if c.surplus += size; c.surplus >= c.conn.server.window()/4 && !c.ended && !c.closed {
		c.conn.grant(c.id, c.surplus)
		c.credit += c.surplus
		c.surplus = 0
		c.conn.signal()
	}
}

// notify puts a token into a channel that has room for one.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
