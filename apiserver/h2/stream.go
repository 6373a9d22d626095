package h2

import (
	"cmp"
	"context"
	"errors"
	"log"
	"net/http"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"
)

// stream is one request and its response. It is guarded by conn.mu.
type stream struct {
	conn    *conn
	id      uint32
	cancel  context.CancelFunc // cancels the request's context
	changed sync.Cond          // signalled on any change that await may wait for
	err     error              // why it was closed; nil while it is in conn.streams
	body    body

	begun     bool     // the response header has been queued
	window    int64    // the send window
	pending   []byte   // data of a blocked Write
	scheduled bool     // it is in output.roundRobin
	last      framePos // position of its last frame
	deadline  time.Time
}

var errResponseComplete = errors.New("the response is already complete")

// begin starts the handler of a request.
func (c *conn) begin(f *http2.MetaHeadersFrame) error {
	handler, r := c.handler, request(f)
	switch {
	case f.Truncated:
		handler, r = http.HandlerFunc(rejectLargeHeader), &http.Request{ContentLength: -1}
	case r == nil:
		return malformed(f.StreamID)
	}
	s := &stream{conn: c, id: f.StreamID, window: c.streamSendWindow}
	s.changed.L = &c.mu
	s.body = body{stream: s, recvWindow: recvWindow{left: streamWindow}, missing: r.ContentLength, complete: f.StreamEnded()}
	if !s.body.complete {
		r.Body, s.body.expects = &s.body, strings.EqualFold(r.Header.Get("Expect"), "100-continue")
	}
	delete(r.Header, "Expect")
	r.TLS, r.RemoteAddr = c.tls, c.remote
	ctx, cancel := context.WithCancel(c.base)
	s.cancel = cancel
	c.streams[s.id], c.servedID = s, s.id
	c.handlers++
	headerSize := 0
	for _, field := range f.Fields {
		headerSize += int(field.Size())
	}
	c.headerSize += headerSize
	w, withContext := &response{stream: s, header: http.Header{}, head: r.Method == http.MethodHead}, r.WithContext(ctx)
	go s.serve(w, func() { handler.ServeHTTP(w, withContext) }, headerSize)
	return nil
}

func rejectLargeHeader(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "the request header is too large", http.StatusRequestHeaderFieldsTooLarge)
}

// serve runs the handler. If the handler exits other than by returning, the stream is reset, so
// that the client never takes a partial response for a complete one.
func (s *stream) serve(w *response, handle func(), headerSize int) {
	c, continued := s.conn, false
	defer func() {
		if continued {
			return
		}
		if p := recover(); p != nil && p != http.ErrAbortHandler {
			cmp.Or(c.server.ErrorLog, log.Default()).Printf("h2: panic serving %s: %v\n%s", c.remote, p, debug.Stack())
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if s.err == nil {
			c.reset(s.id, http2.ErrCodeInternal)
		}
		c.headerSize -= headerSize
		if c.handlers--; c.ending {
			c.progress.Broadcast()
		}
	}()
	handle()
	if rest := w.rest; rest != nil {
		w.rest, continued = nil, true
		go s.serve(w, rest, headerSize)
		return
	}
	w.end()
}

// await blocks until a condition holds. It returns an error if the stream is closed or the deadline
// passes. The deadline may change during the wait.
func (s *stream) await(deadline *time.Time, holds func() bool) error {
	for s.err == nil && !holds() {
		if deadline.IsZero() {
			s.changed.Wait()
			continue
		}
		left := time.Until(*deadline)
		if left <= 0 {
			return os.ErrDeadlineExceeded
		}
		timer := time.AfterFunc(left, func() {
			s.conn.mu.Lock() // otherwise the broadcast could precede the Wait
			defer s.conn.mu.Unlock()
			s.changed.Broadcast()
		})
		s.changed.Wait()
		timer.Stop()
	}
	return s.err
}

// adjustWindow changes the send window, and reports whether it stays within the protocol's limit.
func (s *stream) adjustWindow(by int64) bool {
	s.window += by
	if s.conn.schedule(s) {
		s.conn.resume()
	}
	return s.window <= maxWindow
}

// close ends the stream for its handler and for the connection. It sends nothing: the caller
// informs the client if necessary.
func (s *stream) close(reason error) {
	c := s.conn
	s.err, s.pending = reason, nil
	s.body.drop()
	s.cancel()
	s.changed.Broadcast()
	c.unschedule(s)
	delete(c.streams, s.id)
	if len(c.streams) == 0 {
		if c.idleSince = time.Now(); c.goingAway {
			c.finish()
		}
	}
}
