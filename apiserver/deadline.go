package apiserver

import (
	"net/http"
	"time"

	"github.com/xebec-io/xebec/apiserver/rest"
)

// cutSlow ends a request, other than a stream, whose client takes too long to send the body or to read the answer. No
// context interrupts that, and the request has a seat meanwhile.
func (s *Server) cutSlow(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path, ok := rest.ParsePath(r.URL.Path); !ok || !path.Streams(r) {
			// These fail only for requests from within the process, which have no connection.
			connection, at := http.NewResponseController(w), time.Now().Add(s.config.RequestTimeout)
			_ = connection.SetReadDeadline(at)
			_ = connection.SetWriteDeadline(at)
		}
		next.ServeHTTP(w, r)
	})
}
