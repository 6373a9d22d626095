// Package park lets a watch outlive its HTTP handler, and wait for events on a new goroutine.
//
// A handler's stack has grown to 16 KiB by then, and the frames of the filters keep it from
// shrinking. With some 16 watches, that would be a third of a node's cost to its master.
//
// [Allow] goes around all filters, the handler calls [Continue], and each filter in between that
// acts on the end of a request does so through [AtEnd].
package park

import (
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"runtime/debug"
	"strings"
)

// continuer is the ResponseWriter of package h2.
type continuer interface {
	// ContinueWith runs rest on a new goroutine after the handler has returned, and keeps the
	// response and the request's context open until rest returns.
	ContinueWith(rest func())
}

type key struct{}

// request is used by one goroutine at a time.
type request struct {
	url    *url.URL
	rest   func()
	atEnd  []func()
	logger *slog.Logger
}

// Allow parks the watches of next, on connections that support it.
func Allow(next http.Handler, logger *slog.Logger) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		stream, supported := w.(continuer)
		if !supported || !strings.Contains(r.URL.RawQuery, "watch=") {
			next.ServeHTTP(w, r)
			return
		}
		parked := &request{url: r.URL, logger: logger}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), key{}, parked)))
		if parked.rest != nil {
			stream.ContinueWith(parked.run)
		}
	})
}

// Continue runs rest after the filters have returned, or at once if the request cannot be parked.
func Continue(of *http.Request, rest func()) {
	if r := find(of); r != nil {
		r.rest = rest
		return
	}
	rest()
}

// AtEnd calls f when the request has ended, which is at once unless it is parked. A filter calls it
// after the next handler has returned.
func AtEnd(of *http.Request, f func()) {
	if r := find(of); r != nil && r.rest != nil {
		r.atEnd = append(r.atEnd, f)
		return
	}
	f()
}

// find compares the URL, because an in-process request can inherit the context of a parked one.
func find(of *http.Request) *request {
	if r, ok := of.Context().Value(key{}).(*request); ok && r.url == of.URL {
		return r
	}
	return nil
}

func (r *request) run() {
	defer r.end()
	r.rest()
}

func (r *request) end() {
	p := recover()
	for _, f := range r.atEnd {
		f()
	}
	if p != nil {
		r.logger.Error("API watch panicked", "panic", p, "stack", string(debug.Stack()))
		panic(http.ErrAbortHandler) // a partial response must not look complete
	}
}
