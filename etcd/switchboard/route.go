package switchboard

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// handshakeTimeout limits a TLS handshake, from its first byte. It is the same as in etcd.
const handshakeTimeout = 10 * time.Second

var errUnexpectedTLS = errors.New("the client uses TLS, but this port does not; check the scheme of its URL")

// route performs the TLS handshake, if there is one, and finds the server for a connection.
func (b *Board) route(port Port, raw net.Conn) (*peekedConn, *listener, error) {
	conn := &peekedConn{Conn: raw}
	first, err := conn.peek(4)
	if err != nil {
		return nil, nil, err
	}
	switch {
	case port.TLS == nil && isTLS(first):
		return nil, nil, errUnexpectedTLS
	case port.TLS == nil, port.Plain && !isTLS(first):
		return conn, b.byPrefix(first), nil
	}

	hello := &helloConn{Conn: conn}
	secured := tls.Server(hello, port.TLS)
	raw.SetDeadline(time.Now().Add(handshakeTimeout))
	if err := secured.Handshake(); err != nil {
		return nil, nil, fmt.Errorf("TLS handshake: %w", err)
	}
	raw.SetDeadline(time.Time{})
	conn = &peekedConn{Conn: secured}
	if first, err = conn.peek(4); err != nil {
		return nil, nil, err
	}
	if b.http2 != HTTP2ByRequest || !isHTTP2(first) {
		return conn, b.byPrefix(first), nil
	}
	if hello.offersHTTP1 { // browsers, curl and proxies may send any kind of request
		return conn, b.http, nil
	}
	grpc, err := startsWithGRPC(conn)
	if grpc {
		return conn, b.other, err
	}
	return conn, b.http, err
}

// byPrefix chooses the server by the first four bytes of a connection.
func (b *Board) byPrefix(first []byte) *listener {
	if isHTTP2(first) && b.http2 == HTTP2ToHTTP || !isHTTP2(first) && isHTTP(first) {
		return b.http
	}
	return b.other
}

// isTLS recognizes the header of a TLS 1.x handshake record.
func isTLS(first []byte) bool { return first[0] == 0x16 && first[1] == 3 && first[2] != 0 }

func isHTTP2(first []byte) bool { return string(first) == "PRI " }

// isHTTP recognizes the start of a request method.
func isHTTP(first []byte) bool {
	return strings.Trim(string(first), "ABCDEFGHIJKLMNOPQRSTUVWXYZ ") == ""
}

// helloConn is a connection below TLS. It records what the ClientHello offered.
type helloConn struct {
	net.Conn
	offersHTTP1 bool
}

// withALPN returns a copy of config that negotiates the protocols of route, also if config has a
// GetConfigForClient. It must be used on a helloConn.
func withALPN(config *tls.Config, route HTTP2Route) *tls.Config {
	protocols := []string{"h2", "http/1.1"}
	if route == HTTP2ToOther {
		slices.Reverse(protocols)
	}
	outer := config.Clone()
	outer.NextProtos = protocols
	outer.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		hello.Conn.(*helloConn).offersHTTP1 = slices.Contains(hello.SupportedProtos, "http/1.1")
		if config.GetConfigForClient == nil {
			return nil, nil
		}
		inner, err := config.GetConfigForClient(hello)
		if inner != nil {
			inner = inner.Clone()
			inner.NextProtos = protocols
		}
		return inner, err
	}
	return outer
}
