package dataplane

import (
	"bytes"
	"errors"
	"net"
	"strconv"
	"sync/atomic"
)

var errAmbiguousFraming = errors.New("the length of the request is ambiguous")

// framingConn refuses HTTP/1 requests whose end two parsers could see in different places: those
// with Transfer-Encoding and either Content-Length or version 1.0, and those with folded header
// lines. net/http accepts them and removes the evidence, so the check has to read the bytes. A read
// error makes net/http answer 400 and close.
//
// It does not parse chunks. It stops at a chunked body, after which the handler closes the
// connection.
type framingConn struct {
	net.Conn
	off atomic.Bool // the rest is not a sequence of requests
	err error

	skip int64    // bytes left of a body
	line [64]byte // the start of the current line
	size int      // of the current line, without CR
	last byte     // of the current line

	inHeader, old, chunked, sized bool
	length                        int64
}

func (c *framingConn) Read(p []byte) (int, error) {
	if c.err != nil {
		return 0, c.err
	}
	n, err := c.Conn.Read(p)
	for rest := p[:n]; len(rest) > 0 && !c.off.Load(); {
		if c.skip > 0 {
			skipped := min(c.skip, int64(len(rest)))
			c.skip, rest = c.skip-skipped, rest[skipped:]
			continue
		}
		part, after, complete := bytes.Cut(rest, []byte{'\n'})
		if part = bytes.TrimSuffix(part, []byte{'\r'}); len(part) > 0 {
			copy(c.line[min(c.size, len(c.line)):], part)
			c.size, c.last = c.size+len(part), part[len(part)-1]
		}
		if complete && !c.endLine() {
			// Earlier requests in the same read are still served. This one never gets its empty line.
			if c.err = errAmbiguousFraming; n == len(rest) {
				return 0, c.err
			}
			return n - len(rest), nil
		}
		rest = after
	}
	return n, err
}

// endLine reports whether the request is still acceptable.
func (c *framingConn) endLine() bool {
	line, truncated := c.line[:min(c.size, len(c.line))], c.size > len(c.line)
	c.size = 0
	name, value, _ := bytes.Cut(line, []byte{':'})
	switch {
	case !c.inHeader:
		c.inHeader, c.old, c.chunked, c.sized, c.length = len(line) > 0, c.last == '0', false, false, 0
		if string(line) == "PRI * HTTP/2.0" {
			c.off.Store(true)
		}
	case len(line) == 0:
		c.inHeader, c.skip = false, c.length
		if c.chunked {
			c.off.Store(true)
		}
	case line[0] == ' ' || line[0] == '\t':
		return false
	case bytes.EqualFold(name, []byte("Transfer-Encoding")):
		c.chunked = true
	case bytes.EqualFold(name, []byte("Content-Length")):
		length, err := strconv.ParseUint(string(bytes.TrimSpace(value)), 10, 63)
		if c.sized, c.length = true, int64(length); err != nil || truncated {
			return false
		}
	}
	return !c.chunked || !c.sized && !c.old
}

func (c *framingConn) CloseWrite() error { return closeWrite(c.Conn) }
