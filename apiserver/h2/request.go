package h2

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
)

// request converts a header block to a request without a body. It returns nil if the request is
// malformed (RFC 9113, 8.2 and 8.3). The framer has already checked the characters of names and
// values, and the order of the fields.
func request(f *http2.MetaHeadersFrame) *http.Request {
	fields := f.RegularFields()
	r := &http.Request{
		Method: f.PseudoValue("method"), RequestURI: f.PseudoValue("path"), Proto: "HTTP/2.0", ProtoMajor: 2,
		Header: make(http.Header, len(fields)), Body: http.NoBody,
	}
	for _, field := range fields {
		if isConnectionHeader(field.Name) || field.Name == "te" && field.Value != "trailers" {
			return nil
		}
		r.Header.Add(field.Name, field.Value)
	}
	if crumbs := r.Header["Cookie"]; len(crumbs) > 1 {
		r.Header.Set("Cookie", strings.Join(crumbs, "; "))
	}
	r.Host = cmp.Or(f.PseudoValue("authority"), r.Header.Get("Host"))
	delete(r.Header, "Host")

	var err error
	r.URL, err = url.ParseRequestURI(r.RequestURI)
	scheme := f.PseudoValue("scheme")
	switch {
	case err != nil, r.RequestURI[0] != '/' && r.RequestURI != "*", scheme != "https" && scheme != "http":
		return nil
	case !httpguts.ValidHeaderFieldName(r.Method), r.Method == http.MethodConnect, f.PseudoValue("protocol") != "", !httpguts.ValidHostHeader(r.Host):
		return nil
	}
	switch lengths := r.Header["Content-Length"]; {
	case len(lengths) > 0:
		length, err := strconv.ParseUint(lengths[0], 10, 63)
		if err != nil || len(lengths) > 1 || length > 0 && f.StreamEnded() {
			return nil
		}
		r.ContentLength = int64(length)
	case !f.StreamEnded():
		r.ContentLength = -1
	}
	return r
}

// isConnectionHeader reports whether a lower-case name is a connection-specific header, which
// HTTP/2 forbids.
func isConnectionHeader(name string) bool {
	return name == "connection" || name == "keep-alive" || name == "proxy-connection" || name == "transfer-encoding" || name == "upgrade"
}

// body is a request body, guarded by conn.mu. One goroutine at a time reads it, and that goroutine
// may outlive the handler.
type body struct {
	stream     *stream
	unread     bytes.Buffer
	recvWindow recvWindow
	missing    int64 // bytes left according to Content-Length; negative if unknown
	complete   bool  // the client has sent END_STREAM
	closed     bool  // Close was called
	expects    bool  // the client is waiting for 100 Continue
	deadline   time.Time
}

// add appends received data, which has already been charged to the receive windows.
func (b *body) add(p []byte, last bool) error {
	b.unread.Write(p)
	if b.closed {
		b.drop()
	}
	if b.missing >= 0 {
		if b.missing -= int64(len(p)); b.missing < 0 || last && b.missing > 0 {
			return malformed(b.stream.id)
		}
	}
	b.complete = last
	b.stream.changed.Broadcast()
	return nil
}

// consumed returns size bytes to the receive windows.
func (b *body) consumed(size int) {
	s := b.stream
	s.conn.refund(0, &s.conn.recvWindow, size)
	if !b.complete && !b.closed && s.err == nil {
		s.conn.refund(s.id, &b.recvWindow, size)
	}
}

func (b *body) drop() {
	b.consumed(b.unread.Len())
	b.unread = bytes.Buffer{}
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (int, error) {
	s := b.stream
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if b.expects && !s.begun && s.err == nil {
		s.conn.queueHeaders(s, http.StatusContinue, nil)
		s.conn.flush()
	}
	b.expects = false
	err := s.await(&b.deadline, func() bool { return b.unread.Len() > 0 || b.complete || b.closed })
	switch {
	case err != nil:
		return 0, err
	case b.closed:
		return 0, http.ErrBodyReadAfterClose
	case b.unread.Len() == 0:
		return 0, io.EOF
	}
	n, _ := b.unread.Read(p)
	b.consumed(n)
	return n, nil
}

// Close implements io.Closer. It unblocks a pending Read.
func (b *body) Close() error {
	b.stream.conn.mu.Lock()
	defer b.stream.conn.mu.Unlock()
	b.closed = true
	b.drop()
	b.stream.changed.Broadcast()
	return nil
}

// recvWindow is the flow control window for receiving, on a stream or on the connection.
type recvWindow struct {
	left int // bytes that the client may still send
	owed int // bytes consumed but not yet returned in a WINDOW_UPDATE
}

func (c *recvWindow) spend(size int) bool {
	if size > c.left {
		return false
	}
	c.left -= size
	return true
}

// refund returns consumed bytes to the window of a stream, or of the connection if id is 0. It
// sends WINDOW_UPDATE only when that at least doubles the window. So small requests cause no frame,
// and a client with an empty window gets whatever is available.
func (c *conn) refund(id uint32, of *recvWindow, size int) {
	if of.owed += size; of.owed > 0 && of.owed >= of.left {
		c.out.WriteWindowUpdate(id, uint32(of.owed))
		c.flush()
		of.left, of.owed = of.left+of.owed, 0
	}
}
