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

// AnswerInParts is Answer for a message that is made while it is sent. Produce writes exactly size bytes, or returns the error that ends the
// call. Each write waits until the client has room for it, so only what Go runs may call this.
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
	// Who makes an answer holds more than what is pending. So it counts as unread, whole.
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

// parts writes one message. Its last byte ends the call, so that the status needs no write of its own.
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

// drain returns when nothing is pending, so that its memory is the caller's again. conn.mu is locked.
func (w *parts) drain() {
	for len(w.pending) > 0 {
		w.conn.leave()
		w.conn.mu.Unlock()
		<-w.room
		w.conn.mu.Lock()
	}
}
