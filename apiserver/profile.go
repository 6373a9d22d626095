package apiserver

import (
	"net/http"
	"net/http/pprof"
	"time"
)

// addProfiles adds the pprof handlers. Of the default roles, only cluster-admin can access them.
func addProfiles(mux *http.ServeMux) {
	mux.HandleFunc("/debug/pprof/", recording(pprof.Index))
	mux.HandleFunc("/debug/pprof/profile", recording(pprof.Profile))
	mux.HandleFunc("/debug/pprof/trace", recording(pprof.Trace))
}

// maxRecording limits a profile or trace.
const maxRecording = time.Hour

// recording lets a profile take longer than the request timeout, which would truncate it.
func recording(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		// These fail only for in-process requests, which have no connection.
		connection, at := http.NewResponseController(w), time.Now().Add(maxRecording)
		_ = connection.SetReadDeadline(at)
		_ = connection.SetWriteDeadline(at)
		next(w, r)
	}
}
