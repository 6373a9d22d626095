package apiserver

import (
	"net/http"
	"time"

	"github.com/xebec-io/xebec/apiserver/rest"
)

// withTimeout times out a client that is too slow to send the body or to read the response, except
// on long-running requests. No context interrupts that I/O, and the request holds an API Priority
// and Fairness seat meanwhile.
func (s *Server) withTimeout(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path := rest.PathOf(r); path == nil || !path.Streams(r) {
			s.limitTime(w)
		}
		next.ServeHTTP(w, r)
	})
}

func (s *Server) limitTime(w http.ResponseWriter) {
	// These fail only for in-process requests, which have no connection.
	connection, at := http.NewResponseController(w), time.Now().Add(s.config.RequestTimeout)
	_ = connection.SetReadDeadline(at)
	_ = connection.SetWriteDeadline(at)
}
