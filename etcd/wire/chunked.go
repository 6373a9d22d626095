package wire

import (
	"encoding/binary"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var (
	errGone   = status.Error(codes.Canceled, "the client has given up the call")
	errLength = status.Error(codes.Internal, "the answer does not have the length that was announced")
)

// AnswerInParts is a chunked Answer: the message is produced while it is being sent. produce must
// write exactly size bytes, or return an error, which fails the call. Each write blocks on flow
// control, so only a function started with Go may call AnswerInParts.
func (c *Call) AnswerInParts(size int, produce func(io.Writer) error) {
	if size > maxWindow {
		c.Fail(tooLarge(size))
		return
	}
	c.conn.mu.Lock()
	defer c.conn.mu.Unlock()
	if c.closed || c.answered {
		return
	}
	c.room = make(chan struct{}, 1)
	c.begin()
	w := &parts{Call: c, left: size, prefix: binary.BigEndian.AppendUint32([]byte{0}, uint32(size))}
	// The producer holds more memory than the pending chunk, so count the whole response as unread.
	c.conn.unread++
	c.conn.unreadBytes += int64(size)
	c.conn.mu.Unlock()
	err := produce(w)
	if err == nil && w.prefix != nil {
		_, err = w.Write(nil)
	}
	c.conn.mu.Lock()
	c.conn.unread--
	c.conn.unreadBytes -= int64(w.left)
	if err == nil && w.left > 0 {
		err = errLength
	}
	if err != nil {
		c.fail(err)
	}
}

// parts is an io.Writer for one message. Writing the last byte finishes the call, so that the
// trailers need no write of their own.
type parts struct {
	*Call
	prefix []byte // nil once it is sent
	left   int
}

func (w *parts) Write(p []byte) (int, error) {
	c := w.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(p) > w.left {
		return 0, errLength
	}
	if w.prefix != nil && !w.closed && !w.answered {
		w.push(w.prefix)
		w.prefix = nil
		w.drain()
	}
	if w.closed || w.answered {
		return 0, errGone
	}
	w.left -= len(p)
	c.unreadBytes -= int64(len(p))
	w.push(p)
	if w.left == 0 {
		w.finish(nil)
	}
	c.write()
	c.leave()
	w.drain()
	return len(p), nil
}

// drain blocks until pending is empty, after which the caller may reuse its buffer. The caller
// holds conn.mu.
func (w *parts) drain() {
	for len(w.pending) > 0 {
		w.conn.leave()
		w.conn.mu.Unlock()
		<-w.room
		w.conn.mu.Lock()
	}
}
