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

// stream is one request and its answer, guarded by conn.mu.
type stream struct {
	conn    *conn
	id      uint32
	cancel  context.CancelFunc // of the request
	changed sync.Cond          // anything that await may wait for
	err     error              // why it is closed; nil: it is in conn.streams
	body    body

	begun    bool   // the header of the answer is queued
	window   int64  // what the client accepts
	pending  []byte // of a Write that waits
	inTurn   bool   // it is in output.turns
	last     place  // of its last frame
	deadline time.Time
}

var errAnswered = errors.New("the request has been answered")

// begin starts the handler of a request.
func (c *conn) begin(f *http2.MetaHeadersFrame) error {
	handler, r := c.handler, request(f)
	switch {
	case f.Truncated:
		handler, r = http.HandlerFunc(refuseHeader), &http.Request{ContentLength: -1}
	case r == nil:
		return malformed(f.StreamID)
	}
	s := &stream{conn: c, id: f.StreamID, window: c.firstWindow}
	s.changed.L = &c.mu
	s.body = body{stream: s, credit: credit{left: streamWindow}, missing: r.ContentLength, complete: f.StreamEnded()}
	if !s.body.complete {
		r.Body, s.body.expects = &s.body, strings.EqualFold(r.Header.Get("Expect"), "100-continue")
	}
	delete(r.Header, "Expect")
	r.TLS, r.RemoteAddr = c.tls, c.remote
	ctx, cancel := context.WithCancel(c.base)
	s.cancel = cancel
	c.streams[s.id], c.servedID = s, s.id
	c.handlers++
	go s.serve(handler, r.WithContext(ctx))
	return nil
}

func refuseHeader(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "the header of the request is too large", http.StatusRequestHeaderFieldsTooLarge)
}

// serve runs the handler. Whatever ends that but a return leaves the client with an error, never with half an answer that looks whole.
func (s *stream) serve(handler http.Handler, r *http.Request) {
	c := s.conn
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler {
			cmp.Or(c.server.ErrorLog, log.Default()).Printf("h2: panic serving %s: %v\n%s", c.remote, p, debug.Stack())
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if s.err == nil {
			c.reset(s.id, http2.ErrCodeInternal)
		}
		if c.handlers--; c.ending {
			c.progress.Broadcast()
		}
	}()
	w := &response{stream: s, header: http.Header{}, head: r.Method == http.MethodHead}
	handler.ServeHTTP(w, r)
	w.end()
}

// await returns when a condition holds, or with an error when the stream is closed or the deadline has passed. That may change meanwhile.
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
			s.conn.mu.Lock() // or the call could come before the Wait
			defer s.conn.mu.Unlock()
			s.changed.Broadcast()
		})
		s.changed.Wait()
		timer.Stop()
	}
	return s.err
}

// widen changes what the client accepts, and reports whether that is within the protocol's bound.
func (s *stream) widen(by int64) bool {
	s.window += by
	if s.conn.enter(s) {
		s.conn.resume()
	}
	return s.window <= maxWindow
}

// close ends the stream for its handler and for the connection. The client knows of it, or is told by the caller.
func (s *stream) close(reason error) {
	c := s.conn
	s.err, s.pending = reason, nil
	s.body.drop()
	s.cancel()
	s.changed.Broadcast()
	c.withdraw(s)
	delete(c.streams, s.id)
	if len(c.streams) == 0 {
		if c.quiet = time.Now(); c.leaving {
			c.finish()
		}
	}
}
