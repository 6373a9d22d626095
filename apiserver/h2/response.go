package h2

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// response is the http.ResponseWriter of a stream. Only the handler's goroutine uses its fields.
type response struct {
	stream *stream
	head   bool // the method is HEAD
	header http.Header

	status   int                 // 0 before WriteHeader
	fields   []hpack.HeaderField // the header as of WriteHeader, until it is queued
	sniff    bool                // the handler set no Content-Type
	trailers []string            // the names announced in the Trailer header
	missing  int64               // bytes left according to Content-Length; negative if unknown

	rest func() // of ContinueWith
}

// Header implements http.ResponseWriter.
func (w *response) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *response) WriteHeader(status int) {
	if w.status != 0 {
		return
	}
	if status < 100 || status > 999 {
		panic(fmt.Sprintf("invalid WriteHeader code %d", status))
	}
	fields := make([]hpack.HeaderField, 0, len(w.header)+2)
	for name, values := range w.header {
		fields = appendFields(fields, name, values)
	}
	if status < http.StatusOK {
		w.inform(status, fields)
		return
	}
	if w.header.Get("Connection") == "close" {
		c := w.stream.conn
		c.mu.Lock()
		c.goAway()
		c.mu.Unlock()
	}
	if _, ok := w.header["Date"]; !ok {
		fields = append(fields, hpack.HeaderField{Name: "date", Value: time.Now().UTC().Format(http.TimeFormat)})
	}
	_, typed := w.header["Content-Type"]
	w.status, w.fields, w.trailers, w.missing = status, fields, w.header["Trailer"], -1
	w.sniff = !typed && w.header["Content-Encoding"] == nil
	if length := w.header["Content-Length"]; len(length) > 0 && w.hasBody() && !w.head {
		if n, err := strconv.ParseUint(length[0], 10, 63); err == nil {
			w.missing = int64(n)
		}
	}
}

// appendFields appends a header's values, except those that are invalid in HTTP/2.
func appendFields(fields []hpack.HeaderField, name string, values []string) []hpack.HeaderField {
	if !httpguts.ValidHeaderFieldName(name) {
		return fields
	}
	name = strings.ToLower(name)
	for _, value := range values {
		if !isConnectionHeader(name) && httpguts.ValidHeaderFieldValue(value) {
			fields = append(fields, hpack.HeaderField{Name: name, Value: value})
		}
	}
	return fields
}

// inform sends an informational (1xx) response. A handler may send any number, and they are exempt
// from flow control, so they are dropped while the queue is full.
func (w *response) inform(status int, fields []hpack.HeaderField) {
	s, c := w.stream, w.stream.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.err == nil && status != http.StatusSwitchingProtocols && c.queuedBytes() < maxQueuedBytes {
		c.queueHeaders(s, status, fields)
		c.flush()
	}
}

func (w *response) hasBody() bool {
	return w.status != http.StatusNoContent && w.status != http.StatusNotModified
}

// Write implements http.ResponseWriter. It returns when p is in the connection's queue.
func (w *response) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	switch {
	case !w.hasBody():
		return 0, http.ErrBodyNotAllowed
	case w.missing >= 0 && int64(len(p)) > w.missing:
		return 0, http.ErrContentLength
	case len(p) == 0:
		return 0, nil
	case w.sniff:
		w.fields, w.sniff = append(w.fields, hpack.HeaderField{Name: "content-type", Value: http.DetectContentType(p)}), false
	}
	w.missing -= int64(len(p))
	s, c := w.stream, w.stream.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	err := w.begin()
	if err == nil && !w.head {
		err = c.queueData(s, p)
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// begin queues the header, once. The caller holds conn.mu.
func (w *response) begin() error {
	s := w.stream
	if s.err == nil && !s.begun {
		s.conn.queueHeaders(s, w.status, w.fields)
		s.begun, w.fields, w.sniff = true, nil, false
	}
	return s.err
}

// FlushError implements flushing for http.ResponseController. It schedules the queued frames for
// writing and does not wait.
func (w *response) FlushError() error {
	w.WriteHeader(http.StatusOK)
	c := w.stream.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	err := w.begin()
	c.flush()
	return err
}

// Flush implements http.Flusher.
func (w *response) Flush() { _ = w.FlushError() } // the next Write returns the error

// SetReadDeadline is called by http.ResponseController.
func (w *response) SetReadDeadline(at time.Time) error { return w.set(&w.stream.body.deadline, at) }

// SetWriteDeadline is called by http.ResponseController. A Write that misses the deadline resets
// the stream.
func (w *response) SetWriteDeadline(at time.Time) error { return w.set(&w.stream.deadline, at) }

func (w *response) set(deadline *time.Time, at time.Time) error {
	w.stream.conn.mu.Lock()
	defer w.stream.conn.mu.Unlock()
	*deadline = at
	w.stream.changed.Broadcast()
	return nil
}

// EnableFullDuplex is called by http.ResponseController. HTTP/2 is always full duplex.
func (w *response) EnableFullDuplex() error { return nil }

// ContinueWith is called by package park. rest counts as a part of the handler in all limits.
func (w *response) ContinueWith(rest func()) { w.rest = rest }

// end completes the response after the handler has returned. A response that is shorter than its
// Content-Length stays open, and serve resets it.
func (w *response) end() {
	w.WriteHeader(http.StatusOK)
	trailers := w.trailerFields()
	s, c := w.stream, w.stream.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.begin() != nil || w.missing > 0 {
		return
	}
	if len(trailers) > 0 {
		c.queueHeaders(s, 0, trailers)
	}
	c.queueEnd(s)
	if !s.body.complete {
		c.out.WriteRSTStream(s.id, http2.ErrCodeNo) // the client may stop sending: RFC 9113, 8.1
	}
	s.close(errResponseComplete)
	c.flush()
}

func (w *response) trailerFields() (fields []hpack.HeaderField) {
	for name, values := range w.header {
		name, late := strings.CutPrefix(name, http.TrailerPrefix)
		if (late || httpguts.HeaderValuesContainsToken(w.trailers, name)) && httpguts.ValidTrailerHeader(name) {
			fields = appendFields(fields, name, values)
		}
	}
	return fields
}
