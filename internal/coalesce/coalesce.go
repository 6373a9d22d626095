// Package coalesce sends what the streams of one HTTP/2 connection write at about the same time with one system call.
//
// Go's server hands nearly every frame to the kernel by itself, so that an event for a hundred watchers of one connection is
// a hundred calls. Here a write only adds to a buffer, which is sent when the goroutines that can run have had their turn.
// No timer is involved: on an idle server nothing waits.
package coalesce

import (
	"crypto/tls"
	"net"
	"net/http"
	"runtime"
	"sync"
	"sync/atomic"
)

// maxWaiting is how many bytes may wait before Write does. As many may be on their way to the kernel.
const maxWaiting = 64 << 10

// Listener returns the listener on which the server shall serve TLS. It takes the server's hook ConnState.
//
// Connections of HTTP/1 stay as they are: they may be closed right after a write, and what still waits then is lost.
// HTTP/2 announces its end and leaves the peer time to read that.
func Listener(server *http.Server, l net.Listener) net.Listener {
	server.ConnState = func(c net.Conn, state http.ConnState) {
		secure := c.(*tls.Conn)
		if below := secure.NetConn().(*conn); state == http.StateActive && !below.on.Load() {
			below.on.Store(secure.ConnectionState().NegotiatedProtocol == "h2")
		}
	}
	return listener{l}
}

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return newConn(c), nil
}

// conn has a goroutine and buffers only while it has something to send. Close and the write deadline fail the
// write of that goroutine, and with it everybody who waits.
type conn struct {
	net.Conn
	on atomic.Bool

	mu      sync.Mutex // guards the rest
	room    sync.Cond  // waiting was taken, or err set
	waiting *[]byte    // nil: nothing
	sending bool       // send runs
	err     error      // of an earlier write, and for all later ones
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

func newConn(below net.Conn) *conn {
	c := &conn{Conn: below}
	c.room.L = &c.mu
	return c
}

// Write takes one record of TLS, some 16 KiB at most.
func (c *conn) Write(b []byte) (int, error) {
	if !c.on.Load() {
		return c.Conn.Write(b)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.err == nil && c.waiting != nil && len(*c.waiting) >= maxWaiting {
		c.room.Wait()
	}
	if c.err != nil {
		return 0, c.err
	}
	if c.waiting == nil {
		c.waiting = buffers.Get().(*[]byte)
	}
	*c.waiting = append(*c.waiting, b...)
	if !c.sending {
		c.sending = true
		go c.send()
	}
	return len(b), nil
}

func (c *conn) send() {
	runtime.Gosched() // a new goroutine runs before all others, which have yet to write
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.waiting != nil && c.err == nil {
		b := c.waiting
		c.waiting = nil
		c.room.Broadcast()
		c.mu.Unlock()
		_, err := c.Conn.Write(*b)
		*b = (*b)[:0]
		buffers.Put(b)
		c.mu.Lock()
		c.err = err
	}
	c.sending = false
	if c.err != nil {
		c.room.Broadcast()
		c.Conn.Close() // the writer may never come back to hear of it; the reader does
	}
}
