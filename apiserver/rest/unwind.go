package rest

import (
	"context"
	"net/http"

	"github.com/xebec-io/xebec/internal/park"
)

type continuationKey struct{}

// UnwindWatches is a filter that waits for a watch's events after the filters below it have
// returned, so that their frames do not keep its stack large. On a master's HTTP/2 connections, the
// filters above it return too.
func UnwindWatches(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path := PathOf(r); path == nil || path.Verb(r) != "watch" {
			next.ServeHTTP(w, r)
			return
		}
		var continuation func()
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), continuationKey{}, &continuation)))
		if continuation != nil {
			park.Continue(r, continuation)
		}
	})
}

// continueWith leaves the rest of a watch to [UnwindWatches]. Without that filter it runs at once,
// and so it does for a WebSocket, which closes when the handler returns.
func (c *call) continueWith(rest func()) {
	continuation, filtered := c.context().Value(continuationKey{}).(*func())
	if _, upgraded := c.w.(*socket); upgraded || !filtered {
		rest()
		return
	}
	*continuation = rest
}
