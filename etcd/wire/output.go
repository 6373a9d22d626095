package wire

import (
	"encoding/binary"
	"net"
	"sync"
	"time"

	"golang.org/x/net/http2"

	"github.com/xebec-io/xebec/internal/linux/socket"
)

const (
	frameHeader = 9
	prefixSize  = 5 // the gRPC message prefix: compression flag and length
	// maxFrameSize is HTTP/2's default, which every peer accepts. Larger frames are not needed.
	maxFrameSize = 16 << 10
	maxWindow    = 1<<31 - 1
)

// output is a connection's write side. It is guarded by conn.mu.
//
// queued is the write buffer, and holds frames that can be sent now. Messages that are large or
// blocked by flow control stay in Call.pending. ready lists the calls with pending data and an open
// stream window, and they are served round-robin, one frame at a time.
//
// One goroutine at a time writes to the network, and sets writing while it does. Usually that is
// the reader: everything queued while it handles frames is written at once when it runs out of
// input. While the reader is blocked, reading is false, and the writer is writeLoop, a caller of
// Server.Together, or a handler that sends a message.
type output struct {
	queued  []byte
	spare   []byte // an empty buffer
	rest    []byte // the unwritten remainder of a partial write
	writing bool
	reading bool // the reader is running and will flush queued
	noted   bool // a call of Server.Together will flush queued
	failed  error
	ending  bool // close the connection after the current output

	wake     chan struct{} // holds a token if writeLoop has work
	progress sync.Cond     // wakes the reader when a write completes or a handler returns
	tryWrite func([]byte) int

	spoke         bool // a response was sent since the client's last ping
	fields        responseFields
	maxFrame      int
	window        int64 // the connection's send window
	initialWindow int64 // the send window of a new stream
	ready         []*Call
	unread        int   // finished calls whose response the client has not yet accepted
	unreadBytes   int64 // total size of Call.pending
}

func (o *output) init(mu *sync.Mutex, tryWrite func([]byte) int) {
	o.progress.L = mu
	o.wake = make(chan struct{}, 1)
	o.tryWrite = tryWrite
	o.maxFrame, o.window, o.initialWindow = maxFrameSize, 65_535, 65_535
	o.reading = true
}

// Write queues frames. It implements io.Writer for http2.Framer.
func (o *output) Write(p []byte) (int, error) {
	o.queued = append(o.queued, p...)
	return len(p), nil
}

// A connection keeps only small buffers. It borrows a large one from a pool until that is written,
// so that an idle connection does not retain the memory of a burst.
const smallBuffer = 8 << 10

type largeBuffer [maxQueuedBytes + 2*maxFrameSize]byte

var largeBuffers = sync.Pool{New: func() any { return new(largeBuffer) }}

// reserve switches to a large buffer if size more bytes would overflow a small one.
func (o *output) reserve(size int) {
	if len(o.queued)+size > smallBuffer && cap(o.queued) < len(largeBuffer{}) {
		small := o.queued
		o.queued = append(largeBuffers.Get().(*largeBuffer)[:0], small...)
		if cap(small) <= 2*smallBuffer {
			o.spare = small[:0]
		}
	}
}

// signal wakes writeLoop, unless the reader or a current writer will flush the output.
func (o *output) signal() {
	if o.reading || o.writing {
		return
	}
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// signalOrDefer is like signal, but defers the write if a response batch is open; see
// Server.Together.
func (c *conn) signalOrDefer() {
	if c.reading || c.writing || c.noted {
		return
	}
	if c.noted = c.server.writeBatch.note(c); !c.noted {
		c.signal()
	}
}

// take makes the caller the writer and returns the bytes to write. It returns nil if there are
// none, another goroutine is writing, or a write has failed.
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

// written completes a write that take started: n bytes of p were sent.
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

// fill frames the pending data of the ready calls, round-robin.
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

// enqueue adds a call to ready if it has pending data and an open window.
func (o *output) enqueue(c *Call) {
	if !c.inReady && len(c.pending) > 0 && c.window > 0 {
		c.inReady = true
		o.ready = append(o.ready, c)
	}
}

// grant queues a WINDOW_UPDATE. Stream 0 is the connection.
func (o *output) grant(stream uint32, bytes int64) {
	o.queued = appendFrameHeader(o.queued, 4, http2.FrameWindowUpdate, 0, stream)
	o.queued = binary.BigEndian.AppendUint32(o.queued, uint32(bytes))
}

// resetStream queues a RST_STREAM.
func (o *output) resetStream(stream uint32, code http2.ErrCode) {
	o.queued = appendFrameHeader(o.queued, 4, http2.FrameRSTStream, 0, stream)
	o.queued = binary.BigEndian.AppendUint32(o.queued, uint32(code))
}

func appendFrameHeader(dst []byte, size int, kind http2.FrameType, flags http2.Flags, stream uint32) []byte {
	dst = append(dst, byte(size>>16), byte(size>>8), byte(size), byte(kind), byte(flags))
	return binary.BigEndian.AppendUint32(dst, stream)
}

// putFrameHeader writes a frame header into the space reserved for it at the start of b.
func putFrameHeader(b []byte, size int, kind http2.FrameType, flags http2.Flags, stream uint32) {
	appendFrameHeader(b[:0], size, kind, flags, stream)
}

// block queues a HEADERS frame whose header block encode appends.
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
	// Split a large block into HEADERS and CONTINUATION frames. END_STREAM, if any, goes on the
	// HEADERS frame.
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

// reader is the io.Reader that the reader goroutine uses. Before each read from the network, which
// may block, it calls Config.Handled and flushes the write buffer.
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

// flush writes as much as the socket accepts without blocking, and leaves the rest to writeLoop. A
// client that does not read must not stop the server from reading.
func (c *conn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.write()
	c.reading = false
	c.leave()
}

// write writes as much as the socket accepts without blocking. The caller holds mu, which is
// released during the system call.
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

// leave wakes writeLoop if output remains or the connection is closing.
func (c *conn) leave() {
	if c.rest != nil || len(c.queued) > 0 || len(c.ready) > 0 && c.window > 0 || c.ending {
		c.signal()
	}
}

// writeLoop writes queued output while the reader is blocked. It returns when the connection ends.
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
		switch { // both cases also stop the reader
		case over && failed:
			c.net.Close()
			return
		case over:
			c.net.SetReadDeadline(time.Now().Add(goAwayTimeout))
			return
		}
	}
}

// close makes writeLoop return once the queued output is written.
func (c *conn) close() {
	c.ending, c.reading = true, false
	c.signal()
}

// NonBlocking returns a function that writes as much to conn as possible without blocking, and
// returns the number of bytes written. It returns nil unless conn is a TCP connection or has a
// NonBlocking method. A wrapper that passes bytes to a socket unchanged may provide that method.
// One that encrypts must not.
func NonBlocking(conn net.Conn) func([]byte) int {
	if c, ok := socket.Wrap(conn).(interface{ NonBlocking() func([]byte) int }); ok {
		return c.NonBlocking()
	}
	return nil
}
