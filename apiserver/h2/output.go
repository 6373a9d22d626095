package h2

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// output is the write queue of a connection. It is guarded by conn.mu.
//
// queued holds the frames that are ready to be sent. Data that fits neither the queue nor the
// client's flow control window stays with the blocked Write call. Such streams are listed in
// roundRobin if their own window is open, and the writer queues one frame from each in turn.
type output struct {
	queued  *[]byte       // nil if empty
	batch   uint64        // incremented each time the queue is taken
	out     *http2.Framer // appends to queued, so it cannot fail
	encoder *hpack.Encoder
	block   bytes.Buffer // the encoder's output

	window           int64 // the connection's send window
	streamSendWindow int64 // the send window of a new stream
	roundRobin       []*stream

	flushRequested bool      // flush was called since the queue was taken
	writing        bool      // a goroutine is in write or about to be; writeLoop waits for it
	ending         bool      // nothing is sent after the frames that are queued now
	failed         bool      // a write failed, so those are dropped too
	work           sync.Cond // wakes writeLoop when one of the flags above changes
	// progress wakes the reader when the queue was taken, or when a handler returns on a connection
	// that is ending.
	progress sync.Cond
}

// framePos is the position of a frame in the queue, valid until the queue is taken.
type framePos struct {
	batch  uint64
	offset int
}

func (o *output) init(mu *sync.Mutex) {
	o.out, o.encoder = http2.NewFramer(o, nil), hpack.NewEncoder(&o.block)
	o.window, o.streamSendWindow = initialWindow, initialWindow
	o.work.L, o.progress.L = mu, mu
	o.batch, o.flushRequested = 1, true
}

// Write queues encoded frames. It is the io.Writer of out.
func (o *output) Write(p []byte) (int, error) {
	if o.ending {
		return len(p), nil
	}
	o.queued = appendBuffer(o.queued, p)
	return len(p), nil
}

func (o *output) queuedBytes() int {
	if o.queued == nil {
		return 0
	}
	return len(*o.queued)
}

// queueFrame queues a frame with a payload, which out would copy twice.
func (o *output) queueFrame(s *stream, kind http2.FrameType, flags http2.Flags, payload []byte) {
	if kind != http2.FrameContinuation { // END_STREAM belongs on the HEADERS frame
		s.last = framePos{o.batch, o.queuedBytes()}
	}
	var header [frameHeader]byte
	binary.BigEndian.PutUint32(header[:], uint32(len(payload))<<8|uint32(kind))
	header[4] = byte(flags)
	binary.BigEndian.PutUint32(header[5:], s.id)
	o.Write(header[:])
	o.Write(payload)
}

// queueHeaders queues a header block with a status, or trailers if status is 0.
func (o *output) queueHeaders(s *stream, status int, fields []hpack.HeaderField) {
	if status != 0 {
		// Writing to a buffer cannot fail.
		o.encoder.WriteField(hpack.HeaderField{Name: ":status", Value: strconv.Itoa(status)})
	}
	for _, field := range fields {
		o.encoder.WriteField(field)
	}
	kind := http2.FrameHeaders
	for ; o.block.Len() > maxFrameSize; kind = http2.FrameContinuation {
		o.queueFrame(s, kind, 0, o.block.Next(maxFrameSize))
	}
	o.queueFrame(s, kind, http2.FlagHeadersEndHeaders, o.block.Next(maxFrameSize))
}

// queueEnd ends a stream. It sets END_STREAM on the stream's last frame if that is still queued,
// and otherwise queues an empty DATA frame.
func (o *output) queueEnd(s *stream) {
	if s.last.batch == o.batch && !o.ending {
		(*o.queued)[s.last.offset+4] |= byte(http2.FlagDataEndStream) // the same bit as for HEADERS
		return
	}
	o.queueFrame(s, http2.FrameData, http2.FlagDataEndStream, nil)
}

// queueData blocks until all of p is queued or the stream is closed.
func (c *conn) queueData(s *stream, p []byte) error {
	s.pending = p
	for len(c.roundRobin) == 0 && c.advance(s) {
	}
	if c.flushIfFull(); len(s.pending) == 0 {
		return nil
	}
	c.schedule(s)
	c.flush()
	err := s.await(&s.deadline, func() bool { return len(s.pending) == 0 })
	if err != nil && s.err == nil {
		c.reset(s.id, http2.ErrCodeInternal)
	}
	return err
}

// advance queues one DATA frame of a stream's pending bytes, if the windows and the queue allow it.
func (o *output) advance(s *stream) bool {
	size := min(int64(len(s.pending)), s.window, o.window, maxFrameSize)
	if size <= 0 || o.queuedBytes() >= maxQueuedBytes {
		return false
	}
	o.queueFrame(s, http2.FrameData, 0, s.pending[:size])
	s.window, o.window = s.window-size, o.window-size
	if s.pending = s.pending[size:]; len(s.pending) == 0 {
		s.pending = nil
		s.changed.Broadcast()
	}
	return true
}

// schedule adds a stream to roundRobin if it can send and is not there yet.
func (o *output) schedule(s *stream) bool {
	if s.scheduled || len(s.pending) == 0 || s.window <= 0 {
		return false
	}
	s.scheduled, o.roundRobin = true, append(o.roundRobin, s)
	return true
}

func (o *output) unschedule(s *stream) {
	if s.scheduled {
		s.scheduled, o.roundRobin = false, slices.DeleteFunc(o.roundRobin, func(other *stream) bool { return other == s })
	}
}

// resume wakes writeLoop if a blocked stream can send again.
func (o *output) resume() {
	if len(o.roundRobin) > 0 && o.window > 0 {
		o.flush()
	}
}

// flush asks writeLoop to write the queue. It does not wait.
func (o *output) flush() {
	if !o.flushRequested {
		o.flushRequested = true
		o.work.Signal()
	}
}

// finish makes writeLoop exit after writing the queued frames.
func (o *output) finish() {
	o.ending = true
	o.work.Signal()
	o.progress.Broadcast()
}

// take removes and returns the frames that can be sent now, or nil.
func (o *output) take() *[]byte {
	for len(o.roundRobin) > 0 && o.window > 0 && o.queuedBytes() < maxQueuedBytes {
		s := o.roundRobin[0]
		o.roundRobin[0], o.roundRobin, s.scheduled = nil, o.roundRobin[1:], false
		o.advance(s)
		o.schedule(s)
	}
	frames := o.queued
	o.queued, o.flushRequested = nil, false
	o.batch++
	o.resume()
	o.progress.Broadcast()
	return frames
}

// writeLoop writes flushed frames until the connection ends. It then sets a read deadline, so that
// the reader goroutine exits too.
func (c *conn) writeLoop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.writing || !c.ending || c.queued != nil {
		if c.writing || !c.flushRequested && !c.ending {
			c.work.Wait()
			continue
		}
		// Go runs a newly woken goroutine first. Yield, so that this connection's other handlers
		// can add their frames to the same write.
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
		if !c.writing {
			c.writing = true
			c.write()
		}
	}
	c.net.SetReadDeadline(time.Now().Add(closeTimeout))
}

// flushIfFull starts writing a full queue before the next handler runs. writeLoop may have yielded
// to a thousand other goroutines, and this connection's handlers would all have to block and be
// woken again.
func (c *conn) flushIfFull() {
	if c.writing || c.queuedBytes() < maxQueuedBytes {
		return
	}
	c.writing = true
	go func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.write()
	}()
}

// write sends the queue, and repeats while it is full. The caller has set writing and holds mu,
// which is released during I/O.
func (c *conn) write() {
	for more := true; more; more = c.queuedBytes() >= maxQueuedBytes {
		frames := c.take()
		if frames == nil {
			break
		}
		c.mu.Unlock()
		c.net.SetWriteDeadline(time.Now().Add(writeTimeout))
		err := c.socket.writeBatch(c.net, *frames)
		putBuffer(frames)
		if err != nil {
			c.socket.Close()
		}
		c.mu.Lock()
		if err != nil {
			c.failed, c.queued = true, nil
			c.finish()
		}
	}
	if c.writing = false; c.flushRequested || c.ending {
		c.work.Signal()
	}
}
