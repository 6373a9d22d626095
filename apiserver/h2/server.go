package h2

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"golang.org/x/net/http2"
)

// ServeTLS is server.ServeTLS, with the certificates in its TLSConfig and this package for HTTP/2. It takes the server's TLSNextProto.
//
// IdleTimeout, MaxHeaderBytes and ErrorLog count as they do in net/http; ReadTimeout, WriteTimeout and HTTP2 do not. Shutdown tells every
// client to go elsewhere, and waits for the requests that have begun.
func ServeTLS(server *http.Server, l net.Listener) error {
	serving, stop := context.WithCancel(context.Background())
	server.RegisterOnShutdown(stop)
	server.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){
		http2.NextProtoTLS: func(_ *http.Server, secured *tls.Conn, handler http.Handler) {
			c := newConn(server, secured, secured.NetConn().(*socket), handler)
			c.tls = new(secured.ConnectionState())
			c.run(serving)
		},
	}
	return server.ServeTLS(listener{l}, "", "")
}

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &socket{Conn: c}, nil
}

// socket is a connection below TLS, which by itself makes a system call for each record of 16 KiB.
type socket struct {
	net.Conn
	mu   sync.Mutex // guards held, and keeps the records in order: TLS may write one of its own at any time
	held *[]byte    // nil: writes pass
}

func (s *socket) Write(record []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held == nil {
		return s.Conn.Write(record)
	}
	*s.held = append(*s.held, record...)
	return len(record), nil
}

// together writes p to what stands on the socket, and all that comes of it to the kernel at once. One goroutine at a time calls it.
func (s *socket) together(above net.Conn, p []byte) error {
	records := borrow()
	defer giveBack(records)
	s.mu.Lock()
	s.held = records
	s.mu.Unlock()

	_, err := above.Write(p)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held = nil; err == nil {
		_, err = s.Conn.Write(*records)
	}
	return err
}

// A connection has buffers only while it has something to send: most, most of the time, have not.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

func borrow() *[]byte { return buffers.Get().(*[]byte) }

func giveBack(b *[]byte) {
	if cap(*b) <= 2*maxQueuedBytes {
		*b = (*b)[:0]
		buffers.Put(b)
	}
}
