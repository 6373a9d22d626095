package h2

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"golang.org/x/net/http2"
)

// ServeTLS is like server.ServeTLS with the certificates of server.TLSConfig, but it serves HTTP/2
// with this package. It overwrites server.TLSNextProto.
//
// IdleTimeout, MaxHeaderBytes and ErrorLog work as in net/http; ReadTimeout, WriteTimeout and HTTP2
// are ignored. Shutdown sends GOAWAY to every client and waits for the requests in flight.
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

// socket is the connection below TLS. It coalesces writes, because crypto/tls makes one system call
// for each 16 KiB record.
type socket struct {
	net.Conn
	mu   sync.Mutex // guards held and orders records; TLS may write its own at any time
	held *[]byte    // nil: writes pass through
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

// writeBatch writes p to the TLS connection above the socket, and sends all resulting records with
// one system call. It must not be called concurrently.
func (s *socket) writeBatch(above net.Conn, p []byte) error {
	records := getBuffer(len(p) + len(p)/32 + 64) // with the overhead of TLS
	defer putBuffer(records)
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
