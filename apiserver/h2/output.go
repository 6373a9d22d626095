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

// output is what a connection has to send, guarded by conn.mu.
//
// Frames that may go are in queued. Bytes for which there or at the client is no room stay with the Write that brought them, which waits.
// Those of such streams whose own window is open are in turns, and who writes queues a frame of each in turn.
type output struct {
	queued  *[]byte       // nil: nothing
	batch   uint64        // counts how often the queue was taken
	out     *http2.Framer // appends to queued, and so cannot fail
	encoder *hpack.Encoder
	block   bytes.Buffer // what encoder writes to

	window      int64 // what the client accepts on the connection
	firstWindow int64 // and on a new stream
	turns       []*stream

	wanted   bool      // somebody has flushed since the queue was taken
	writing  bool      // somebody is in write, or about to be; writeLoop ends after that
	ending   bool      // nothing is sent after what is queued now
	failed   bool      // not even that
	work     sync.Cond // for writeLoop: one of those has changed
	progress sync.Cond // for the reading goroutine: the queue was taken, or a handler has returned from a connection that is ending
}

// place is where a frame stands while the queue has not been taken.
type place struct {
	batch  uint64
	offset int
}

func (o *output) init(mu *sync.Mutex) {
	o.out, o.encoder = http2.NewFramer(o, nil), hpack.NewEncoder(&o.block)
	o.window, o.firstWindow = initialWindow, initialWindow
	o.work.L, o.progress.L = mu, mu
	o.batch, o.wanted = 1, true
}

// Write queues frames. It is there for out.
func (o *output) Write(p []byte) (int, error) {
	if o.ending {
		return len(p), nil
	}
	if o.queued == nil {
		o.queued = borrow()
	}
	*o.queued = append(*o.queued, p...)
	return len(p), nil
}

func (o *output) queuedBytes() int {
	if o.queued == nil {
		return 0
	}
	return len(*o.queued)
}

// queueFrame is for those with a payload, which out would copy twice.
func (o *output) queueFrame(s *stream, kind http2.FrameType, flags http2.Flags, payload []byte) {
	if kind != http2.FrameContinuation { // the flag for the end of the stream stands in the first frame of a header
		s.last = place{o.batch, o.queuedBytes()}
	}
	var header [frameHeader]byte
	binary.BigEndian.PutUint32(header[:], uint32(len(payload))<<8|uint32(kind))
	header[4] = byte(flags)
	binary.BigEndian.PutUint32(header[5:], s.id)
	o.Write(header[:])
	o.Write(payload)
}

// queueHeaders queues the fields with a status, or with 0 as trailers.
func (o *output) queueHeaders(s *stream, status int, fields []hpack.HeaderField) {
	if status != 0 {
		o.encoder.WriteField(hpack.HeaderField{Name: ":status", Value: strconv.Itoa(status)}) // to a buffer: that cannot fail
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

// queueEnd ends a stream: with its last frame if that is still here.
func (o *output) queueEnd(s *stream) {
	if s.last.batch == o.batch && !o.ending {
		(*o.queued)[s.last.offset+4] |= byte(http2.FlagDataEndStream) // it is the same for HEADERS
		return
	}
	o.queueFrame(s, http2.FrameData, http2.FlagDataEndStream, nil)
}

// queueData returns when all of p is queued, or the stream is closed.
func (c *conn) queueData(s *stream, p []byte) error {
	s.pending = p
	for len(c.turns) == 0 && c.advance(s) {
	}
	if c.hurry(); len(s.pending) == 0 {
		return nil
	}
	c.enter(s)
	c.flush()
	err := s.await(&s.deadline, func() bool { return len(s.pending) == 0 })
	if err != nil && s.err == nil {
		c.reset(s.id, http2.ErrCodeInternal)
	}
	return err
}

// advance queues a frame of what is pending on a stream, if it can.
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

// enter gives a stream a turn, if it can use one and has none.
func (o *output) enter(s *stream) bool {
	if s.inTurn || len(s.pending) == 0 || s.window <= 0 {
		return false
	}
	s.inTurn, o.turns = true, append(o.turns, s)
	return true
}

func (o *output) withdraw(s *stream) {
	if s.inTurn {
		s.inTurn, o.turns = false, slices.DeleteFunc(o.turns, func(other *stream) bool { return other == s })
	}
}

// resume wakes writeLoop if a stream can go on.
func (o *output) resume() {
	if len(o.turns) > 0 && o.window > 0 {
		o.flush()
	}
}

// flush has what is queued written soon.
func (o *output) flush() {
	if !o.wanted {
		o.wanted = true
		o.work.Signal()
	}
}

// finish ends writeLoop after what is queued.
func (o *output) finish() {
	o.ending = true
	o.work.Signal()
	o.progress.Broadcast()
}

// take returns what can be sent now, or nil.
func (o *output) take() *[]byte {
	for len(o.turns) > 0 && o.window > 0 && o.queuedBytes() < maxQueuedBytes {
		s := o.turns[0]
		o.turns[0], o.turns, s.inTurn = nil, o.turns[1:], false
		o.advance(s)
		o.enter(s)
	}
	frames := o.queued
	o.queued, o.wanted = nil, false
	o.batch++
	o.resume()
	o.progress.Broadcast()
	return frames
}

// writeLoop writes what is flushed until the connection ends, and then sees to it that the reading goroutine ends too.
func (c *conn) writeLoop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.writing || !c.ending || c.queued != nil {
		if c.writing || !c.wanted && !c.ending {
			c.work.Wait()
			continue
		}
		// A goroutine that is woken runs before all others. Those of this connection have yet to say what they have.
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
		if !c.writing {
			c.writing = true
			c.write()
		}
	}
	c.net.SetReadDeadline(time.Now().Add(farewellTime))
}

// hurry has a full queue written before the next handler runs. writeLoop may be letting a thousand others go first, and those of this
// connection would all have to wait and be woken once more.
func (c *conn) hurry() {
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

// write sends the queue, and again as long as it is full. The caller has set writing and holds mu, which is let go meanwhile.
func (c *conn) write() {
	for more := true; more; more = c.queuedBytes() >= maxQueuedBytes {
		frames := c.take()
		if frames == nil {
			break
		}
		c.mu.Unlock()
		c.net.SetWriteDeadline(time.Now().Add(writeTime))
		err := c.socket.together(c.net, *frames)
		giveBack(frames)
		if err != nil {
			c.socket.Close()
		}
		c.mu.Lock()
		if err != nil {
			c.failed, c.queued = true, nil
			c.finish()
		}
	}
	if c.writing = false; c.wanted || c.ending {
		c.work.Signal()
	}
}
