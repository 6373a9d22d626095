package apiserver

import (
	"net/http"
	"time"

	"github.com/xebec-io/xebec/apiserver/rest"
)

// cutSlow ends a request, other than a stream, whose client takes too long to send the body or to read the answer. No
// context interrupts that, and the request has a seat meanwhile.
func (s *Server) cutSlow(next http.Handler) http.Handler {
	limit := s.config.RequestTimeout
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path, ok := rest.ParsePath(r.URL.Path); {
		case ok && path.Streams(r):
		case r.ProtoMajor < 2:
			setDeadline(w, time.Now().Add(limit))
		default: // in HTTP/2 a deadline is a message to the connection's goroutine: only who is late pays for it
			cut := make(chan struct{})
			timer := time.AfterFunc(limit, func() {
				defer close(cut)
				setDeadline(w, time.Now().Add(-time.Second))
			})
			defer func() {
				if !timer.Stop() {
					<-cut // w may not be used after the handler's end
				}
			}()
		}
		next.ServeHTTP(w, r)
	})
}

// setDeadline does nothing for requests from within the process, which have no connection.
func setDeadline(w http.ResponseWriter, at time.Time) {
	connection := http.NewResponseController(w)
	_ = connection.SetReadDeadline(at)
	_ = connection.SetWriteDeadline(at)
}
