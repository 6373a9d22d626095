package wire

import (
	"encoding/binary"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/http2"
)

const (
	frameHeader = 9
	prefixSize  = 5 // of a gRPC message: whether it is compressed, and its length
	// maxFrameSize is what every peer accepts, and enough.
	maxFrameSize = 16 << 10
	maxWindow    = 1<<31 - 1
)

// output is what a connection has to send, guarded by conn.mu.
//
// Frames that may go are in queued. Messages for which the client has no room yet, or that are large, stay with their calls: ready has those calls
// whose own window is open, and each in turn gets a frame in.
//
// Who writes to the network has set writing. Mostly that is the goroutine that reads: whatever is queued while it handles frames
// goes out together when it has no more. While it waits for the client, reading is false, and writeLoop does it, or who has
// answered several calls together.
type output struct {
	queued  []byte
	spare   []byte // an empty buffer
	rest    []byte // a write that is not complete
	writing bool
	reading bool // the reading goroutine is at work, and will look at queued
	noted   bool // so will the one that has noted the connection, see Server.Together
	failed  error
	ending  bool // nothing will come after what waits now

	wake     chan struct{} // has a token if writeLoop should look
	progress sync.Cond     // for the reading goroutine: something was written, or a service ended
	tryWrite func([]byte) int

	spoke         bool // an answer went out since the client's last ping
	fields        answerFields
	maxFrame      int
	window        int64 // what the client accepts on the connection
	initialWindow int64 // and on a new call
	ready         []*Call
	unread        int   // calls that are answered but for what waits for the client
	unreadBytes   int64 // that wait with calls
}

func (o *output) init(mu *sync.Mutex, tryWrite func([]byte) int) {
	o.progress.L = mu
	o.wake = make(chan struct{}, 1)
	o.tryWrite = tryWrite
	o.maxFrame, o.window, o.initialWindow = maxFrameSize, 65_535, 65_535
	o.reading = true
}

// Write queues frames; it is there for http2.Framer.
func (o *output) Write(p []byte) (int, error) {
	o.queued = append(o.queued, p...)
	return len(p), nil
}

// A connection keeps small buffers. A large one it borrows until it is written: a quiet connection should not hold what it needed in a busy moment.
const smallBuffer = 8 << 10

type largeBuffer [maxQueuedBytes + 2*maxFrameSize]byte

var largeBuffers = sync.Pool{New: func() any { return new(largeBuffer) }}

// reserve borrows a large buffer if so many more bytes are too much for a small one.
func (o *output) reserve(size int) {
	if len(o.queued)+size > smallBuffer && cap(o.queued) < len(largeBuffer{}) {
		small := o.queued
		o.queued = append(largeBuffers.Get().(*largeBuffer)[:0], small...)
		if cap(small) <= 2*smallBuffer {
			o.spare = small[:0]
		}
	}
}

// signal has the output written, if the reading goroutine will not do it.
func (o *output) signal() {
	if o.reading || o.writing {
		return
	}
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// spoken is signal for answers that may be some of many, see Server.Together.
func (c *conn) spoken() {
	if c.reading || c.writing || c.noted {
		return
	}
	if c.noted = c.server.gathering.note(c); !c.noted {
		c.signal()
	}
}

// take makes the caller the writer of what may be sent now. It returns nil if there is nothing, or another writer.
func (o *output) take() []byte {
	if o.writing || o.failed != nil {
		return nil
	}
	if o.rest != nil {
		p := o.rest
		o.rest, o.writing = nil, true
		return p
	}
	o.fill()
	if len(o.queued) == 0 {
		return nil
	}
	p := o.queued
	o.queued, o.spare = o.spare, nil
	o.writing = true
	return p
}

// written ends what take began: n bytes of p were sent.
func (o *output) written(p []byte, n int, err error) {
	o.writing = false
	switch {
	case err != nil:
		o.failed = err
	case n < len(p):
		o.rest = p[n:]
	case cap(p) == len(largeBuffer{}):
		largeBuffers.Put((*largeBuffer)(p[:cap(p)]))
	case cap(p) <= 2*smallBuffer:
		o.spare = p[:0]
	}
	o.progress.Broadcast()
}

// fill queues frames of the calls that wait, one of each in turn.
func (o *output) fill() {
	for len(o.ready) > 0 && o.window > 0 && len(o.queued) < maxQueuedBytes {
		c := o.ready[0]
		o.ready[0] = nil
		o.ready = o.ready[1:]
		c.inReady = false
		size := min(int64(len(c.pending)), c.window, o.window, int64(o.maxFrame))
		if c.closed || size <= 0 {
			continue
		}
		o.reserve(int(size))
		o.queued = appendFrameHeader(o.queued, int(size), http2.FrameData, 0, c.id)
		o.queued = append(o.queued, c.pending[:size]...)
		c.sent(size)
		c.pending = c.pending[size:]
		o.unreadBytes -= size
		if len(c.pending) > 0 {
			o.enqueue(c)
			continue
		}
		c.pending = nil
		c.drained()
	}
	if len(o.ready) == 0 {
		o.ready = nil
	}
}

// enqueue lets a call take part in fill, if it can.
func (o *output) enqueue(c *Call) {
	if !c.inReady && len(c.pending) > 0 && c.window > 0 {
		c.inReady = true
		o.ready = append(o.ready, c)
	}
}

// grant allows the client to send more; stream 0 is the connection.
func (o *output) grant(stream uint32, bytes int64) {
	o.queued = appendFrameHeader(o.queued, 4, http2.FrameWindowUpdate, 0, stream)
	o.queued = binary.BigEndian.AppendUint32(o.queued, uint32(bytes))
}

// resetStream tells the client that nothing more of a call is read.
func (o *output) resetStream(stream uint32, code http2.ErrCode) {
	o.queued = appendFrameHeader(o.queued, 4, http2.FrameRSTStream, 0, stream)
	o.queued = binary.BigEndian.AppendUint32(o.queued, uint32(code))
}

func appendFrameHeader(dst []byte, size int, kind http2.FrameType, flags http2.Flags, stream uint32) []byte {
	dst = append(dst, byte(size>>16), byte(size>>8), byte(size), byte(kind), byte(flags))
	return binary.BigEndian.AppendUint32(dst, stream)
}

// putFrameHeader is appendFrameHeader for a frame that was built behind room for it.
func putFrameHeader(b []byte, size int, kind http2.FrameType, flags http2.Flags, stream uint32) {
	appendFrameHeader(b[:0], size, kind, flags, stream)
}

// block appends a HEADERS frame, with what encode appends as its fields.
func (o *output) block(stream uint32, last bool, encode func([]byte) []byte) {
	o.spoke = true
	at := len(o.queued)
	o.queued = encode(appendFrameHeader(o.queued, 0, http2.FrameHeaders, 0, stream))
	flags := http2.FlagHeadersEndHeaders
	if last {
		flags |= http2.FlagHeadersEndStream
	}
	size := len(o.queued) - at - frameHeader
	if size <= o.maxFrame {
		putFrameHeader(o.queued[at:], size, http2.FrameHeaders, flags, stream)
		return
	}
	// A service has much to say. The first frame ends the call already if it is to end; the others only continue it.
	fields := append([]byte(nil), o.queued[at+frameHeader:]...)
	o.queued = appendFrameHeader(o.queued[:at], o.maxFrame, http2.FrameHeaders, flags&^http2.FlagHeadersEndHeaders, stream)
	o.queued = append(o.queued, fields[:o.maxFrame]...)
	for fields = fields[o.maxFrame:]; len(fields) > 0; {
		part := fields[:min(len(fields), o.maxFrame)]
		fields = fields[len(part):]
		flags = 0
		if len(fields) == 0 {
			flags = http2.FlagContinuationEndHeaders
		}
		o.queued = appendFrameHeader(o.queued, len(part), http2.FrameContinuation, flags, stream)
		o.queued = append(o.queued, part...)
	}
}

// reader is the connection as its reading goroutine reads it: before it waits for the client, what was queued goes out.
type reader struct{ *conn }

func (r reader) Read(p []byte) (int, error) {
	r.server.cfg.Handled()
	r.flush()
	n, err := r.net.Read(p)
	r.mu.Lock()
	r.reading = true
	r.mu.Unlock()
	return n, err
}

// flush writes what is queued as far as the network takes it without waiting; a client that does not read must not keep us from hearing it. The
// rest is for writeLoop.
func (c *conn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.write()
	c.reading = false
	c.leave()
}

// write writes what the network takes without waiting.
func (c *conn) write() {
	for c.tryWrite != nil && c.rest == nil {
		p := c.take()
		if p == nil {
			break
		}
		c.mu.Unlock()
		n := c.tryWrite(p)
		c.mu.Lock()
		c.written(p, n, nil)
	}
}

// leave has writeLoop write the rest.
func (c *conn) leave() {
	if c.rest != nil || len(c.queued) > 0 || len(c.ready) > 0 && c.window > 0 || c.ending {
		c.signal()
	}
}

// writeLoop writes what is queued while the reading goroutine waits. It ends with the connection.
func (c *conn) writeLoop() {
	for range c.wake {
		c.mu.Lock()
		for p := c.take(); p != nil; p = c.take() {
			c.mu.Unlock()
			n, err := c.net.Write(p)
			c.mu.Lock()
			c.written(p, n, err)
		}
		over, failed := !c.writing && (c.ending || c.failed != nil), c.failed != nil
		c.mu.Unlock()
		switch { // both end the reading goroutine as well
		case over && failed:
			c.net.Close()
			return
		case over:
			c.net.SetReadDeadline(time.Now().Add(farewellTime))
			return
		}
	}
}

// close ends writeLoop after what is queued.
func (c *conn) close() {
	c.ending, c.reading = true, false
	c.signal()
}

// NonBlocking returns a function that writes to a connection as much as goes without waiting, and returns how much that was. It is nil if
// the connection is neither a socket nor has a method of the same name, as one has that passes everything on to a socket. What encrypts must not have it.
func NonBlocking(conn net.Conn) func([]byte) int {
	if c, ok := conn.(interface{ NonBlocking() func([]byte) int }); ok {
		return c.NonBlocking()
	}
	socket, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil
	}
	var p []byte
	var n int
	write := func(fd uintptr) bool {
		n, _ = syscall.Write(int(fd), p) // writeLoop meets the error, if it is one
		return true
	}
	return func(b []byte) int {
		p, n = b, 0
		if raw.Write(write) != nil {
			n = 0
		}
		p = nil
		return max(n, 0)
	}
}
